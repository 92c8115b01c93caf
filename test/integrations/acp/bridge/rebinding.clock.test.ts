import { describe, expect, it, vi } from 'vitest'
import type { AcpBridgeOptions } from '../../../../src/integrations/acp/index.ts'
import { INITIALIZE, JSON_HEADERS, scene } from '../../../support/acp/bridge.ts'
import { useConsole } from '../../../support/console.ts'

type Options = Partial<AcpBridgeOptions>

const printed = useConsole()
const PAGE = { host: 'a.example', origin: 'http://a.example' }

describe.each(['HTTP', 'WebSocket'])('over %s', (transport) => {
  function bridgeWith(options: Options) {
    const { bridge } = scene({ authorize: () => 'ada', ...options })
    return async (headers: Record<string, string>, url = 'http://host/secret?token=t'): Promise<number> => {
      const post = {
        method: 'POST',
        headers: { ...JSON_HEADERS, ...headers },
        body: JSON.stringify(INITIALIZE),
      }
      const result = await (transport === 'HTTP'
        ? bridge.handleRequest(new Request(url, post))
        : bridge.handleUpgrade(new Request(url, { headers })))
      return typeof result === 'function' ? 200 : result.status
    }
  }

  it.each<[string, Options]>([
    ['a constant', {}],
    ['true', { authorize: () => true }],
    [
      'a user for its own origin',
      { authorize: ({ headers }) => headers.get('origin') === `http://${headers.get('host')}` && 'ada' },
    ],
  ])(
    'a page on plain HTTP is refused if authorize returns %s, and the server prints the fix',
    async (_, options) => {
      const open = bridgeWith(options)
      expect([await open(PAGE), await open(PAGE)]).toEqual([403, 403])
      expect(printed).toEqual([expect.stringMatching(/allowedOrigins.*"http:\/\/a\.example"/)])
    },
  )

  it('so is one that needs only the usual path', async () => {
    const open = bridgeWith({ authorize: ({ url }) => url.endsWith('/acp') && 'ada' })
    expect(await open(PAGE, 'http://host/acp')).toBe(403)
  })

  it('so is one for which authorize has failed before', async () => {
    const authorize = vi
      .fn(async () => 'ada')
      .mockResolvedValueOnce('ada')
      .mockRejectedValueOnce(new Error('down'))
    const open = bridgeWith({ authorize })
    await open(PAGE)
    expect(await open(PAGE)).toBe(403)
  })

  it('so is one that hides its origin', async () => {
    expect(await bridgeWith({})({ ...PAGE, origin: 'null' })).toBe(403)
  })

  it.each<[string, Record<string, string>, Options?]>([
    ['a program', { host: 'a.example' }],
    ['a page on HTTPS', { ...PAGE, origin: 'https://a.example' }],
    ['a page on HTTPS that hides its origin', { ...PAGE, origin: 'null', 'sec-fetch-site': 'same-origin' }],
    ['a local page', { host: 'app.localhost:3000', origin: 'http://app.localhost:3000' }],
    ['a page at an IPv4 address', { host: '192.0.2.1:3000', origin: 'http://192.0.2.1:3000' }],
    ['a page at an IPv6 address', { host: '[2001:db8::1]', origin: 'http://[2001:db8::1]' }],
    ['a listed origin', PAGE, { allowedOrigins: [PAGE.origin] }],
    ['a listed host', PAGE, { allowedHosts: [PAGE.host] }],
    ['a secret in the path', PAGE, { authorize: ({ url }) => url.includes('/secret') && 'ada' }],
    ['a secret in the query', PAGE, { authorize: ({ url }) => url.includes('token=t') && 'ada' }],
    [
      'a header whose absence throws',
      { ...PAGE, key: 'k' },
      { authorize: ({ headers }) => (headers.get('key') as string).trim() },
    ],
  ])('%s is admitted', async (_, headers, options = {}) => {
    expect([await bridgeWith(options)(headers), printed]).toEqual([200, []])
  })

  it('a cookie costs each origin only one failed login', async () => {
    const authorize = vi.fn(({ headers }: Request) => headers.get('cookie') ?? false)
    const open = bridgeWith({ authorize })
    for (const host of ['a.example', 'b.example', 'a.example', 'b.example'])
      expect(await open({ host, origin: `http://${host}`, cookie: 'ada' })).toBe(200)
    expect(authorize.mock.results.filter(({ value }) => !value)).toHaveLength(2)
  })
})
