/** A stored handler in real processes, which are killed while they work off an import. */

import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import type { LogBus } from '../../../src/backends/log/index.ts'
import { handleEvents } from '../../../src/extensions/router/index.ts'
import { range } from '../../support/bus/frames.ts'
import { Program } from '../../support/programs.ts'
import { untilAsync } from '../../support/until.ts'
import type { WorkerSetup } from './programs/mail-worker.ts'

const EVENTS = 200_000
const CONCURRENCY = 64
const FATAL_IDS = [60_000, 140_000]
/** The default `ringSize`, and its spare entries. */
const RING = 9000
const PATIENCE_MS = 120_000

interface Log extends Pick<WorkerSetup, 'url' | 'key'> {
  readonly bus: LogBus
  countStored(): Promise<number>
  /** The stored position of the handler. */
  position(): Promise<number>
}

export function testLargeBacklog(open: () => Promise<Log>): void {
  test('workers that are killed twice lose no event of an import, and the log then shrinks to its ring', {
    timeout: 3 * PATIENCE_MS,
  }, async () => {
    const { url, key, bus, countStored, position } = await open()
    await handleEvents(bus, { type: 'order.placed', storeAs: 'mails', lastEventId: 0 }, () => {}).close()
    while (bus.lastEventId < EVENTS) {
      await Promise.all(range(1, 5000).map((data) => bus.publish({ type: 'order.placed', data })))
      await bus.catchUp()
    }
    await bus.close()
    expect(await countStored()).toBe(EVENTS)

    const folder = mkdtempSync(join(tmpdir(), 'resumable-bus-'))
    onTestFinished(() => rmSync(folder, { recursive: true }))
    const file = join(folder, 'calls')
    writeFileSync(file, '')
    const errors: unknown[] = []
    async function startWorker(): Promise<Program> {
      const setup: WorkerSetup = { url, key, file, concurrency: CONCURRENCY, fatalIds: FATAL_IDS }
      const worker = await Program.start('extensions/router/programs/mail-worker.ts', JSON.stringify(setup))
      worker.onMessage((error) => errors.push(error))
      return worker
    }

    // The first kill leaves a worker to take over. The second leaves none until both have restarted.
    const workers = [await startWorker(), await startWorker()]
    expect(await Promise.all(workers.map(({ over }) => over))).toEqual(['SIGKILL', 'SIGKILL'])
    await Promise.all([startWorker(), startWorker()])
    await untilAsync(async () => (await position()) === EVENTS, 'the workers to catch up', PATIENCE_MS)

    const lines = readFileSync(file, 'utf8').trimEnd().split('\n')
    const calls = lines.map((line) => line.split(' ').map(Number) as [id: number, attempt: number])
    const handled = new Set(calls.map(([id]) => id))
    expect([range(1, EVENTS).filter((id) => !handled.has(id)), errors]).toEqual([[], []])
    // No attempt ran twice, so each repeat is among the retries.
    expect(new Set(lines).size).toBe(lines.length)
    const retried = calls.filter(([, attempt]) => attempt > 1).map(([id]) => id)
    expect(retried.length).toBeLessThanOrEqual(FATAL_IDS.length * CONCURRENCY)
    expect(retried.filter((id) => FATAL_IDS.every((fatal) => Math.abs(id - fatal) >= CONCURRENCY))).toEqual(
      [],
    )

    // PostgreSQL trims in steps of 16.
    await expect.poll(countStored).toBeLessThan(RING + 16)
  })
}
