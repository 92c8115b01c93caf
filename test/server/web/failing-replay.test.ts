/** The backend refuses to read beyond event 3. `test/backends/log/failing-replay.clock.test.ts` has the plain stream. */

import { expect, test, vi } from 'vitest'
import { createLogBus } from '../../../src/backends/log/index.ts'
import { EventBus } from '../../../src/index.ts'
import { channelsResponse, type SseStreamOptions, sseResponse } from '../../../src/server/web/index.ts'
import { MemoryServer } from '../../support/log/memory-log.ts'
import { openNode, publishTogether } from '../../support/log/shared-bus.ts'

async function openFailing() {
  const server = new MemoryServer({ pageSize: 3 })
  const { bus: writer } = await openNode((options) => createLogBus(server.log(), options))
  await publishTogether(writer, 9)
  const log = server.log()
  const read: typeof log.read = async (afterId, toId) => {
    if (afterId >= 3) throw Object.assign(new Error('denied'), { code: 'denied' })
    return log.read(afterId, toId)
  }
  return (await openNode((options) => createLogBus({ ...log, read }, options))).bus
}

/** The event names and comments of a response, after its opening. */
function linesOf(text: string): string[] {
  return text.match(/(?<=^event: )(?!cursor).*|^: (poll|handover) .*/gm) ?? []
}

async function serve(headers: Record<string, string>, options: SseStreamOptions = {}) {
  const onClose = vi.fn()
  const request = new Request('http://host/', { headers })
  const text = await sseResponse(await openFailing(), request, { ...options, onClose }).text()
  const [{ reason, lastId }] = onClose.mock.calls[0] ?? []
  return { lines: linesOf(text), reason, lastId }
}

const FIRST_PAGE = { lines: ['tick', 'tick', 'tick'], reason: 'error', lastId: 3 }
const stateAt = (lastEventId: number) => vi.fn(() => ({ data: 'state', lastEventId }))

test('a poll does not end as if its client were up to date', async () => {
  expect(await serve({ 'last-event-id': '0', 'sse-poll': '0' })).toEqual(FIRST_PAGE)
})

test('a stream with a snapshot ends a resumed replay before replay_complete', async () => {
  expect(await serve({ 'last-event-id': '0' }, { snapshot: stateAt(9) })).toEqual(FIRST_PAGE)
})

test('the replay after a snapshot ends before replay_complete', async () => {
  const lines = ['snapshot', ...FIRST_PAGE.lines]
  expect(await serve({}, { snapshot: stateAt(0) })).toEqual({ ...FIRST_PAGE, lines })
})

test('a snapshot whose first later event cannot be read is neither sent nor taken for too old', async () => {
  const snapshot = stateAt(3)
  expect(await serve({}, { snapshot })).toEqual({ lines: [], reason: 'error', lastId: undefined })
  expect(snapshot).toHaveBeenCalledOnce()
})

test('a channel ends before replay_complete, and another one continues', async () => {
  const [failing, other] = [await openFailing(), new EventBus()]
  const onClose = vi.fn(() => {
    other.publish({ type: 'later' })
    other.end()
  })
  const response = await channelsResponse(
    (name) => (name === 'failing' ? { bus: failing, onClose } : { bus: other }),
    new Request('http://host/?channels=[["failing","0"],["other"]]'),
  )
  const names = linesOf(await response.text()).filter((name) => name !== 'channel')
  expect(names).toEqual([...FIRST_PAGE.lines, 'later', 'stream_ended'])
  expect(onClose).toHaveBeenCalledExactlyOnceWith(expect.objectContaining({ reason: 'error', lastId: 3 }))
})
