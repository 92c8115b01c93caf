/** The restartable client of docs/start/sse.md, as printed. */

import { Writable } from 'node:stream'
import { promisify } from 'node:util'
import { expect, test, vi } from 'vitest'
import { connectBus } from '../../src/client/index.ts'
import { EventBus } from '../../src/index.ts'
import { sseResponse } from '../../src/server/web/index.ts'
import { printedCode } from '../support/manual/printed.ts'
import { until } from '../support/until.ts'

test('reports a failed attempt, and saves a cursor only after its line is written', async () => {
  const bus = new EventBus()
  for (const data of ['one', 'two']) bus.publish({ type: 'line', data })
  bus.end()
  const refused = new TypeError('fetch failed')
  const fetch = vi
    .fn<typeof globalThis.fetch>(async (url, init) => sseResponse(bus, new Request(url, init)))
    .mockRejectedValueOnce(refused)
  const writes: ((error?: Error) => void)[] = []
  const saved: string[] = []
  const given = {
    connectBus: (url: string, options: object) => connectBus(url, { ...options, fetch, retryMs: 1 }),
    console: { error: vi.fn() },
    process: {
      stdout: new Writable({ write: (_line, _encoding, done) => writes.push(done) }).on('error', () => {}),
    },
    promisify,
    existsSync: () => false,
    writeFileSync: (_file: string, cursor: string) => saved.push(cursor),
    renameSync() {},
  }
  const code = printedCode('start/sse.md', 'client.mjs').replace(/^import .*/gm, '')
  const ended = new Function(...Object.keys(given), `return (async () => {${code}})()`)(
    ...Object.values(given),
  )

  await until(() => writes.length === 1)
  expect(given.console.error).toHaveBeenCalledWith(expect.any(String), refused)
  expect(saved).toEqual([])
  writes[0]?.()
  await until(() => writes.length === 2)
  writes[1]?.(new Error('EPIPE'))
  await expect(ended).rejects.toThrow('EPIPE')
  expect(saved).toEqual([`${bus.epoch}:1`])
})
