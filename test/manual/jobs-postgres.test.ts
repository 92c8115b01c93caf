/** The job recipes of docs/guides/jobs.md on a persistent backend, as printed. */

import { once } from 'node:events'
import { createServer, type RequestListener } from 'node:http'
import type { AddressInfo } from 'node:net'
import { expect, onTestFinished, test, vi } from 'vitest'
import * as client from '../../src/client/index.ts'
import type { BusLike } from '../../src/index.ts'
import * as nodeEntry from '../../src/server/node/index.ts'
import { evaluate, printedCode, printedWith } from '../support/manual/printed.ts'
import { describeWithDatabases, node, sql } from '../support/postgres/bus.ts'
import { until } from '../support/until.ts'

const PAGE = 'guides/jobs.md'
const MODULES = { 'resumable-bus/client': client, 'resumable-bus/node': nodeEntry }

async function listen(listener: RequestListener): Promise<string> {
  const server = createServer(listener).listen(0, '127.0.0.1')
  onTestFinished(() => void server.close().closeAllConnections())
  await once(server, 'listening')
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`
}

/** Resolves with what the recipe's client prints. `onText` is called after each event of the output. */
async function shownAt(url: string, onText = () => {}): Promise<string[]> {
  const printed: string[] = []
  async function* connectBus(...args: Parameters<typeof client.connectBus>) {
    for await (const frame of client.connectBus(...args)) {
      yield frame
      if (frame.type === 'text') onText()
    }
  }
  const source = /^async function show\(.*?^}/ms.exec(printedWith(PAGE, 'startJob'))
  const { show } = evaluate<{ show(url: string, signal: AbortSignal): Promise<void> }>(
    `import { connectBus, console } from 'app'; export ${source}`,
    { app: { connectBus, console: { log: (line: string) => printed.push(line) } } },
  )
  await show(url, AbortSignal.timeout(10_000))
  return printed
}

async function finish(bus: BusLike): Promise<void> {
  await bus.publish({ type: 'text', data: 'three' })
  await bus.publish({ type: 'status', data: 'complete' })
  await bus.end()
}

describeWithDatabases('a job on PostgreSQL', (databases) => {
  test.each([
    { trimmed: 0, output: 'complete: one two three' },
    { trimmed: 1, output: 'complete: […] two three' },
  ])('shows its output once after a failover, with $trimmed events trimmed', async ({ trimmed, output }) => {
    const url = await databases.create()
    const { bus } = await node(url)
    const onText = vi.fn()
    const shown = shownAt(await listen((req, res) => nodeEntry.serveSse(bus, req, res)), onText)
    for (const data of ['one ', 'two ']) await bus.publish({ type: 'text', data })
    await until(() => onText.mock.calls.length === 2)
    await bus.trim(trimmed)

    const { epoch } = bus
    await sql(url, 'select resumable_bus.reset_epochs()')
    await until(() => bus.epoch !== epoch)
    await finish(bus)
    expect(await shown).toEqual([output])
  })

  test('is reported as silent only once its producer has died', async () => {
    const url = await databases.create()
    const [producer, server] = [(await node(url)).bus, (await node(url)).bus]
    // The page's clock moves only when the test says so.
    let time = 0
    let timer: { dueAt: number; callback(): void } | undefined
    const clock = {
      setTimeout: (callback: () => void, ms: number) => {
        timer = { dueAt: time + ms, callback }
      },
      clearTimeout: () => {
        timer = undefined
      },
    }
    function advance(ms: number): void {
      time += ms
      if (!timer || timer.dueAt > time) return
      timer.callback()
      timer = undefined
    }
    const { watchJob } = evaluate<{
      watchJob(
        url: string,
        show: (text: string) => void,
        onSilence: () => void,
        onEnd: (result: unknown) => void,
      ): () => void
    }>(`import { setTimeout, clearTimeout } from 'clock'\n${printedCode(PAGE, 'watch-job.ts')}`, {
      ...MODULES,
      clock,
    })
    let requests = 0
    const site = await listen((req, res) => {
      requests++
      nodeEntry.serveSse(server, req, res, { maxDurationMs: 1000 })
    })
    const [show, onSilence, onEnd] = [vi.fn(), vi.fn(), vi.fn()]
    onTestFinished(watchJob(site, show, onSilence, onEnd))

    const heartbeats = setInterval(() => producer.publishEphemeral({ type: 'heartbeat' }), 50)
    onTestFinished(() => clearInterval(heartbeats))
    await producer.publish({ type: 'text', data: 'one' })
    for (let beats = 0; beats < 3; beats++) {
      await until(() => timer?.dueAt === time + 35_000, 'a heartbeat')
      advance(30_000)
    }
    clearInterval(heartbeats)
    expect(onSilence).not.toHaveBeenCalled()
    // Handovers come more often than the timeout, and must not restart it. A late heartbeat may.
    await until(
      () => {
        if (requests > 0) advance(20_000)
        requests = 0
        return onSilence.mock.calls.length === 1
      },
      'silence',
      30_000,
    )
    expect([show.mock.lastCall, server.lastEventId]).toEqual([['one'], 1])
    await producer.publish({ type: 'status', data: 'failed' })
    await until(() => onEnd.mock.calls.length > 0)
    expect(onEnd.mock.calls).toEqual([['failed']])
  })
})
