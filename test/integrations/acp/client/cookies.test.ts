import { describe, expect, it } from 'vitest'
import type { AcpHttpStreamOptions } from '../../../../src/integrations/acp/index.ts'
import { scene } from '../../../support/acp/bridge.ts'
import { clientOf } from '../../../support/acp/client.ts'
import { until } from '../../../support/until.ts'

/** The cookies of each request, from a client whose server sets these with its first response. */
async function cookiesAfter(setCookies: string[], options: AcpHttpStreamOptions = {}, url?: string) {
  const client = clientOf(scene(), options)
  const sent: (string | null)[] = []
  client.fate = async ({ headers, body }, handle) => {
    sent.push(headers.get('cookie'))
    const response = await handle()
    if (body.method !== 'initialize') return response
    const own = new Headers(response.headers)
    for (const cookie of setCookies) own.append('set-cookie', cookie)
    const withCookies = new Response(response.body, { headers: own })
    return url === undefined ? withCookies : Object.defineProperty(withCookies, 'url', { value: url })
  }
  await client.start()
  await client.close()
  await until(() => client.sent.at(-1) === 'DELETE')
  expect(client.sent.map((one) => one.split(' ')[0])).toEqual(['POST', 'GET', 'POST', 'GET', 'DELETE'])
  return sent
}

describe('cookies that the server sets', () => {
  it('are sent with every later request', async () => {
    const sent = await cookiesAfter(['node=2; Path=/; HttpOnly', 'more="a=b"; Secure'])
    expect(sent).toEqual([null, ...Array(4).fill('node=2; more="a=b"')])
  })

  it.each([
    ['are deleted', ['node=2', 'node=; Max-Age=0']],
    ['have expired', ['node=2', 'node=2; Expires=Thu, 01 Jan 1970 00:00:00 GMT']],
    ['have no name', ['=2', 'node']],
  ])('are not sent if they %s', async (_, setCookies) => {
    expect(await cookiesAfter(setCookies)).toEqual(Array(5).fill(null))
  })

  it('yield to a cookie of the same name in `headers`', async () => {
    const sent = await cookiesAfter(['node=2', 'user=eve'], { headers: { cookie: 'user=ada' } })
    expect(sent).toEqual(['user=ada', ...Array(4).fill('user=ada; node=2')])
  })

  it('are not stored with `credentials: omit`, or after a redirect to another origin', async () => {
    expect(await cookiesAfter(['node=2'], { credentials: 'omit' })).toEqual(Array(5).fill(null))
    expect(await cookiesAfter(['node=2'], {}, 'http://other/acp')).toEqual(Array(5).fill(null))
  })
})
