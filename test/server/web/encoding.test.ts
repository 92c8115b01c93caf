import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { createLogBus } from '../../../src/backends/log/index.ts'
import { sseResponse } from '../../../src/server/web/index.ts'
import { ended, heard } from '../../support/http/client.ts'
import {
  hearMarker,
  makeBus,
  nodeHttp1,
  publishNotes,
  resuming,
  type SseOptions,
  surfaces,
  web,
  webRequest,
} from '../../support/http/surfaces.ts'
import { idsFrom } from '../../support/http/transcript.ts'
import { MemoryServer } from '../../support/log/memory-log.ts'

type Format = NonNullable<SseOptions['format']>

describe.each(surfaces)('an event that JSON cannot carry ($name)', ({ open }) => {
  const circular: Record<string, unknown> = {}
  circular.self = circular
  const unserialisable = {
    bigint: 1n,
    circular,
    'toJSON that throws': {
      toJSON() {
        throw new Error('no')
      },
    },
    'getter that throws': {
      get x() {
        throw new Error('no')
      },
    },
  }

  it.each(Object.entries(unserialisable))('(%s) is replaced, and the stream goes on', async (_name, data) => {
    const bus = makeBus()
    const stream = await open(bus)
    await heard(stream, (t) => t.cursors.length > 0)
    publishNotes(bus, 1)
    bus.publish({ type: 'bad', data })
    publishNotes(bus, 1)
    await hearMarker(bus, stream)
    expect(stream.transcript.said).toEqual([
      'retry 3000',
      'cursor e1:0',
      'e1:1 note',
      {
        state_resync_required: {
          reason: 'not_serialisable',
          lastDeliveredId: 1,
          earliestAvailableId: 3,
          epoch: 'e1',
        },
      },
      'cursor e1:2',
      'e1:3 note',
      'e1:4 marker',
    ])
  })

  it('is replaced in a replay too, and reported once', async () => {
    const bus = makeBus()
    bus.publish({ type: 'bad', data: 1n })
    publishNotes(bus, 1)
    for (let client = 0; client < 3; client++) {
      const stream = await open(bus, {}, resuming('e1:0'))
      await heard(stream, (t) => t.control('replay_complete').length > 0)
      expect(stream.transcript.said.slice(1, 4)).toEqual([
        {
          state_resync_required: {
            reason: 'not_serialisable',
            lastDeliveredId: 0,
            earliestAvailableId: 2,
            epoch: 'e1',
          },
        },
        'cursor e1:1',
        'e1:2 note',
      ])
    }
    expect(bus.diagnostics.filter(({ type }) => type === 'event_not_serialisable')).toEqual([
      { type: 'event_not_serialisable', id: 1, eventType: 'bad' },
    ])
  })

  it('moves the cursor of each client that has cursor blocks, whoever reads it first', async () => {
    const bus = makeBus()
    bus.publish({ type: 'bad', data: 1n })
    for (const cursorBlocks of [true, false, true]) {
      const stream = await open(bus, { cursorBlocks }, resuming('e1:0'))
      await heard(stream, (t) => t.control('replay_complete').length > 0)
      expect(stream.transcript.cursors).toEqual(cursorBlocks ? ['e1:1'] : [])
    }
  })

  it('is refused at publish where bytes are capped', async () => {
    const bus = makeBus({ maxRingBytes: 1_000_000 })
    const stream = await open(bus)
    await heard(stream, (t) => t.cursors.length > 0)
    expect(bus.publish({ type: 'bad', data: 1n })).toBe(undefined)
    await hearMarker(bus, stream)
    expect(stream.transcript.said).toEqual(['retry 3000', 'cursor e1:0', 'e1:1 marker'])
  })
})

describe.each([nodeHttp1, web])('an event for ten subscribers ($name)', ({ open }) => {
  it('is made JSON of once, live and replayed, as envelope and as payload', async () => {
    const bus = makeBus()
    let calls = 0
    const data = {
      toJSON() {
        calls++
        return { calls }
      },
    }
    const streams = await Promise.all(
      idsFrom(1, 10).map((n) => open(bus, n % 2 === 0 ? { data: 'payload' } : { cursor: 'id' })),
    )
    await Promise.all(streams.map((stream) => heard(stream, (t) => t.cursors.length > 0)))
    for (let n = 0; n < 5; n++) bus.publish({ type: 'note', data })
    await Promise.all(streams.map((stream) => heard(stream, (t) => t.ids.length === 5)))
    const late = await open(bus, {}, resuming('e1:0'))
    await heard(late, (t) => t.ids.length === 5)
    expect(calls).toBe(5)
  })

  it('is formatted once for each stream with a format function, live and replayed', async () => {
    const bus = makeBus()
    const calls: Record<string, number> = {}
    const counting =
      (name: string): Format =>
      (frame) => {
        if (frame.id !== undefined) calls[`${name} ${frame.id}`] = (calls[`${name} ${frame.id}`] ?? 0) + 1
        return `${frame.id === undefined ? '' : `id: ${frame.id}\n`}data: "${name}"\n\n`
      }
    const [one, two] = [counting('one'), counting('two')]
    const streams = await Promise.all(
      idsFrom(1, 10).map((n) => open(bus, { format: n % 2 === 0 ? one : two })),
    )
    await Promise.all(streams.map((stream) => heard(stream, (t) => t.cursors.length > 0)))
    publishNotes(bus, 3)
    await Promise.all(streams.map((stream) => heard(stream, (t) => t.ids.length === 3)))
    const late = await open(bus, { format: one }, resuming('e1:0'))
    await heard(late, (t) => t.ids.length === 3)
    expect(calls).toEqual({ 'one 1': 6, 'one 2': 6, 'one 3': 6, 'two 1': 5, 'two 2': 5, 'two 3': 5 })
    expect(new Set(streams.flatMap((stream) => stream.transcript.payloads))).toEqual(new Set(['one', 'two']))
  })

  it('shows the value it had when it was published, where bytes are capped', async () => {
    const bus = makeBus({ maxQueuedBytes: 1_000_000 })
    const stream = await open(bus)
    await heard(stream, (t) => t.cursors.length > 0)
    const data = { x: 1 }
    bus.publish({ type: 'note', data })
    data.x = 99
    await heard(stream, (t) => t.ids.length === 1)
    const late = await open(bus, {}, resuming('e1:0'))
    await heard(late, (t) => t.ids.length === 1)
    expect([stream, late].map(({ transcript }) => transcript.payloads[0])).toMatchObject([
      { data: { x: 1 } },
      { data: { x: 1 } },
    ])
  })
})

it('an event that JSON cannot carry makes a client with snapshots take a new one', async () => {
  const bus = makeBus()
  const stream = await web.open(bus, { snapshot: () => ({ data: null, lastEventId: bus.lastEventId }) })
  await heard(stream, (t) => t.cursor === 'e1:0')
  publishNotes(bus, 1, 1n)
  await heard(stream, (t) => t.cursor === 'e1:1')
  expect(stream.transcript.control('state_resync_required')).toMatchObject([
    { reason: 'not_serialisable', snapshot: true },
  ])
  expect(stream.transcript.blocks.filter(({ event }) => event === 'snapshot')).toHaveLength(2)
})

it('an event whose `_meta` JSON cannot carry is lost only for clients of envelopes', async () => {
  const bus = makeBus()
  const [envelopes, payloads] = [await web.open(bus), await web.open(bus, { data: 'payload' })]
  const _meta: { size: unknown } = { size: 1n }
  bus.publish({ type: 'note', data: 'fine', _meta })
  for (const stream of [envelopes, payloads]) await heard(stream, (t) => t.cursor === 'e1:1')
  expect([envelopes.transcript.payloads, payloads.transcript.payloads]).toEqual([[], ['fine']])
  _meta.size = 1
  const replay = await web.open(bus, {}, resuming('e1:0'))
  await heard(replay, (t) => t.cursor === 'e1:1')
  expect(replay.transcript.payloads).toEqual([])
})

it.each([
  ['leaves out', () => undefined, 0],
  ['throws for', () => expect.fail('no'), 3],
])('a control frame that a format %s writes nothing but its cursor block', async (_, control, errors) => {
  const bus = makeBus()
  publishNotes(bus, 1)
  bus.end()
  const format: Format = ({ id }) => (id ? ': no ID\n\n' : control())
  const options = { format, retryMs: 0, heartbeatMs: 0 }
  expect(await sseResponse(bus, webRequest(resuming('e0:5')), options).text()).toBe(
    ': no ID\n\n: resumed\n\nid: e1:1\nevent: cursor\ndata:\n\n',
  )
  expect(bus.diagnostics.filter(({ type }) => type === 'callback_error')).toHaveLength(errors)
  expect(await sseResponse(bus, webRequest(resuming('junk')), options).text()).toMatch(/^id: e1:1\n/)
})

it.each([
  ['leaves out is replaced by a cursor block', () => undefined, /^: replay_complete\n\nid: e1:0\n/, 'ended'],
  ['throws for ends the stream without a cursor', () => expect.fail('no'), /^$/, 'error'],
])('a snapshot that a format %s', async (_, onSnapshot, text, reason) => {
  const [bus, onClose] = [makeBus(), vi.fn()]
  const format: Format = ({ type }) => (type === 'snapshot' ? onSnapshot() : undefined)
  const snapshot = () => ({ data: null, lastEventId: 0 })
  const options = { format, snapshot, retryMs: 0, heartbeatMs: 0, onClose, onError() {} }
  bus.end()
  expect(await sseResponse(bus, webRequest(), options).text()).toMatch(text)
  expect(onClose.mock.calls).toMatchObject([[{ reason }]])
})

it('an ephemeral event is sent once, ends a poll, and is only for clients of envelopes', async () => {
  const bus = makeBus()
  const path = '/?sseEphemeral=1'
  const stream = await web.open(bus, {}, { path })
  const poll = await web.open(bus, {}, { path: `${path}&ssePoll=25000` })
  const payloads = await web.open(bus, { data: 'payload' }, { path })
  for (const data of ['<a>', '<b>']) {
    bus.publishEphemeral({ type: 'typing', data })
    await heard(stream, (t) => t.text.includes(data))
  }
  await ended(poll)
  await hearMarker(bus, payloads)
  expect([stream, payloads].map(({ transcript }) => transcript.text.match(/<.>/g))).toEqual([
    ['<a>', '<b>'],
    null,
  ])
})

it('the IDs of a stream have the new epoch once its log has lost its history', async () => {
  const server = new MemoryServer({ delay: () => Promise.resolve() })
  const bus = await createLogBus(server.log(), { onDiagnostic() {} })
  onTestFinished(() => bus.close())
  const stream = await web.open(bus)
  const first = bus.epoch
  await bus.publish({ type: 'note' })
  server.stored = undefined
  await bus.publish({ type: 'note' })
  await heard(stream, (t) => t.ids.length === 2)
  expect(bus.epoch).not.toBe(first)
  expect(stream.transcript.blocks.flatMap(({ id }) => id ?? [])).toEqual([`${first}:1`, `${bus.epoch}:1`])
})
