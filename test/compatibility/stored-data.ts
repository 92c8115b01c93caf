/** Data that earlier versions wrote, by `fixtures/write.mjs`, is read by the current source. */

import { cpSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { createProjection } from '../../src/extensions/state/index.ts'
import { type BusLike, type Frame, readHistory } from '../../src/index.ts'
import { resumable } from '../../src/integrations/fetch/index.ts'
import { FIXTURES, type Stored } from './fixtures.ts'

export type Open = (key: string, options?: { ringSize?: number; maxAgeMs?: number }) => Promise<BusLike>

/** Loads a copy of the data. The stored times of the log `aged` are first moved back by `backdateMs`, which may be negative. */
type Load = (backdateMs?: number) => Promise<Open>

const MARK = '98765432109876543210'

export function copyFixtures(version: string): string {
  const folder = mkdtempSync(join(tmpdir(), 'resumable-bus-v1-'))
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }))
  cpSync(join(FIXTURES, version), folder, { recursive: true })
  return folder
}

export function closedAfterTest(bus: BusLike): BusLike {
  onTestFinished(async () => void (await bus.close()))
  return bus
}

export async function replayOf(bus: BusLike, epoch: string): Promise<Frame[]> {
  const frames: Frame[] = []
  for await (const frame of bus.subscribe({ lastEventId: 0, epoch })) {
    if (frame.type === 'replay_complete') break
    frames.push(frame)
  }
  return frames
}

function testStoredData(stored: Stored, load: () => Promise<Open>): void {
  test.each(['open', 'ended'] as const)('an %s stream keeps its epoch and every event', async (key) => {
    const bus = await (await load())(key)
    expect(bus.epoch).toBe(stored[key].epoch)
    // Missing data is stored as null.
    const events = stored[key].events.map((event) => ({ ...event, data: event.data ?? null }))
    expect(await replayOf(bus, stored[key].epoch)).toEqual(events)
    expect(bus.ended).toBe(key === 'ended')
  })

  test('a stream continues with the next id', async () => {
    const bus = await (await load())('open')
    expect(await bus.publish({ type: 'new', data: 1 })).toMatchObject({ id: stored.open.events.length + 1 })
  })

  test('a stream takes idempotency keys, and keeps them and its events when it is reopened', async () => {
    const open = await load()
    const events = stored.open.events.map((event) => ({ ...event, data: event.data ?? null }))
    const first = { id: events.length + 1, v: 1, type: 'paid', data: 'first' }
    for (const data of ['first', 'retry']) {
      const bus = await open('open')
      expect(await bus.publish({ type: 'paid', data }, { idempotencyKey: 'a' })).toEqual(first)
      expect(await replayOf(bus, stored.open.epoch)).toEqual([...events, first])
      await bus.close()
    }
  })

  test('a state includes the events that the ring has dropped, and is stored again', async () => {
    const open = await load()
    for (const expected of [45_150, 45_151]) {
      const bus = await open('counter', { ringSize: 8 })
      const sum = createProjection(bus, {
        initial: 0,
        reduce: (sum, { data }) => sum + Number(data),
        storeAs: 'sum',
      })
      await sum.ready
      expect(sum.value).toBe(expected)
      await bus.publish({ type: 'add', data: 1 })
      await bus.close()
    }
  })

  async function resume(kind: 'owned' | 'unowned', offset: number, cookie: string) {
    const open = await load()
    const handler = vi.fn(() => new Response('a second run'))
    const route = resumable(handler, {
      open: (id) => open(`run:${id}`),
      ...(kind === 'owned' && { ownerOf: (request: Request) => request.headers.get('cookie') ?? '' }),
    })
    const headers = {
      cookie,
      'idempotency-key': stored[kind].key,
      'resumable-run': `resume ${MARK} ${stored[kind].runId}`,
      range: `bytes=${offset}-${Number.MAX_SAFE_INTEGER}`,
    }
    const call: (request: Request) => Promise<Response> = route
    const response = await call(new Request('http://localhost/chat', { method: 'POST', headers }))
    const hex = Buffer.from(await response.arrayBuffer()).toString('hex')
    await route.drain()
    expect(handler).not.toHaveBeenCalled()
    return { status: response.status, hex }
  }

  describe.each(['owned', 'unowned'] as const)('a finished, %s run', (kind) => {
    test.each([0, 9])('resumes by its run id from byte %i', async (offset) => {
      const mark = Buffer.from(`\0${MARK}`).toString('hex')
      expect(await resume(kind, offset, 'user=1')).toEqual({
        status: 206,
        hex: mark + stored[kind].hex.slice(offset * 2) + mark,
      })
    })
  })

  test('an owned run stays hidden from other users', async () => {
    expect(await resume('owned', 9, 'user=2')).toMatchObject({ status: 404 })
  })
}

/** Its keys are scoped to the request, so a repeat must find the run without its ID. */
function testRepeatedRequests(stored: Stored, load: () => Promise<Open>): void {
  test('a repeated request gets the stored response', async () => {
    const open = await load()
    const route = resumable(() => new Response('a second run'), { open: (id) => open(`run:${id}`) })
    const headers = { cookie: 'user=1', 'idempotency-key': stored.unowned.key }
    const response = await route(
      new Request('http://localhost/chat', { method: 'POST', headers, body: '{}' }),
    )
    expect(Buffer.from(await response.arrayBuffer()).toString('hex')).toBe(stored.unowned.hex)
    await route.drain()
  })
}

function testHistory(stored: Required<Stored>['history'], load: Load): void {
  const { maxAgeMs, writtenAt } = stored

  async function expectLog(bus: BusLike, epoch: string, ids: readonly number[]): Promise<void> {
    const events = ids.map((id) => ({ id, data: id }))
    expect(await readHistory(bus)).toMatchObject({ epoch, events, truncated: true, lastEventId: 4 })
    expect(await replayOf(bus, epoch)).toMatchObject([{ type: 'state_resync_required' }, ...events])
    const sum = createProjection(bus, {
      initial: 0,
      reduce: (sum, { data }) => sum + Number(data),
      storeAs: 'sum',
    })
    await sum.ready
    expect(sum.value).toBe(10)
    expect(await bus.publish({ type: 'add', data: 5 })).toMatchObject({ id: 5 })
  }

  test.each([
    { key: 'trimmed', ids: [3, 4] },
    { key: 'emptied', ids: [] },
  ] as const)('a log that was $key keeps its bounds, epoch and state', async ({ key, ids }) => {
    await expectLog(await (await load())(key), stored[key], ids)
  })

  test.each([
    { result: 'are kept until', remainingMs: 600_000, ids: [3, 4] },
    { result: 'expire after', remainingMs: -600_000, ids: [] },
  ])('events $result their stored time plus maxAgeMs', async ({ remainingMs, ids }) => {
    // Cancels out the real age of the data, so that the date does not matter.
    const open = await load(writtenAt + maxAgeMs - Date.now() - remainingMs)
    await expectLog(await open('aged', { maxAgeMs }), stored.aged, ids)
  })
}

function testKeys({ epoch, retained }: Required<Stored>['keyed'], load: Load): void {
  const events = retained.map(({ event }) => event)
  const keyed = retained.filter(({ key }) => key !== undefined)
  const nextId = Math.max(...events.map(({ id }) => id)) + 1
  const retry = (bus: BusLike, idempotencyKey: string | undefined) =>
    bus.publish({ type: 'paid', data: 'retry' }, { idempotencyKey })

  test('a stored idempotency key returns its event, stores nothing and stays hidden', async () => {
    const bus = await (await load())('keyed')
    for (const { key, event } of keyed) expect(await retry(bus, key)).toEqual(event)
    expect(await replayOf(bus, epoch)).toEqual([
      expect.objectContaining({ type: 'state_resync_required' }),
      ...events,
    ])
    expect([bus.epoch, bus.lastEventId]).toEqual([epoch, nextId - 1])
  })

  test('concurrent retries store only the key that was trimmed, also after reopening', async () => {
    const open = await load()
    const all = [...keyed, { key: 'trimmed', event: { id: nextId, v: 1, type: 'paid', data: 'retry' } }]
    for (let opening = 0; opening < 2; opening++) {
      const bus = await open('keyed')
      expect(await Promise.all(all.map(({ key }) => retry(bus, key)))).toEqual(all.map(({ event }) => event))
      await bus.close()
    }
  })

  test('a trim frees only the stored keys of its events', async () => {
    const bus = await (await load())('keyed')
    await bus.trim?.(3)
    expect(await retry(bus, 'payment:42')).toMatchObject({ id: nextId })
    expect(await retry(bus, 'reused')).toMatchObject({ id: 4 })
  })
}

/** The first format, whose keys were not scoped to the request. */
const UNSCOPED_RUN_ID = /^[a-z\d]+_0$/

export function testBackend(stored: Stored, load: Load): void {
  testStoredData(stored, load)
  if (!UNSCOPED_RUN_ID.test(stored.unowned.runId)) testRepeatedRequests(stored, load)
  if (stored.history) testHistory(stored.history, load)
  if (stored.keyed) testKeys(stored.keyed, load)
}
