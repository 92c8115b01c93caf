import { expect, test } from 'vitest'
import { complete, EPOCH, range } from '../../support/bus/frames.ts'
import { follow, holdReply, open, QuietServer, readAll, settle, useFakeClock } from './scripted-log.ts'

useFakeClock()

const idsOf = (frames: unknown[]) => frames.filter((frame) => typeof frame === 'number')

test.each(['together', 'in turn'])(
  'replays from scattered cursors read each event once: %s',
  async (order) => {
    const { bus, log } = await open({}, new QuietServer(200))
    const replays = new Map<number, unknown[]>()
    for (const cursor of [120, 199, 7, 130, 60, 0, 7, 59]) {
      replays.set(cursor, follow(bus.subscribe({ lastEventId: cursor })))
      if (order === 'in turn') await settle()
    }
    await settle()
    for (const [cursor, frames] of replays)
      expect(frames).toEqual([...range(cursor + 1, 200), complete(200 - cursor, 200)])
    expect(log.read.mock.settledResults.flatMap(({ value }) => value)).toHaveLength(200)
  },
)

test('a bus reads one page at a time, and a subscriber that leaves does not take it along', async () => {
  const { bus, log } = await open({}, new QuietServer(200))
  const release = holdReply(log.read)
  const leaving = new AbortController()
  await readAll(bus.subscribe({ lastEventId: 0, signal: leaving.signal }))
  const replays = await Promise.all([0, 100].map((lastEventId) => readAll(bus.subscribe({ lastEventId }))))
  leaving.abort()
  expect(log.read).toHaveBeenCalledTimes(1)
  await release()
  expect(replays.map(idsOf)).toEqual([range(1, 200), range(101, 200)])
})

test.each([20, 51, 120])(
  'a trim before event %i applies to a page in flight, and to cached ones',
  async (firstId) => {
    const { bus, log, server } = await open({}, new QuietServer(200))
    const release = holdReply(log.read)
    const frames = await readAll(bus.subscribe({ lastEventId: 0 }))
    server.trimTo(firstId)
    await bus.catchUp()
    await release()
    expect(idsOf(frames)).toEqual(range(firstId, 200))
    server.trimTo(firstId + 10)
    expect(idsOf(await readAll(bus.subscribe({ lastEventId: 0 })))).toEqual(range(firstId + 10, 200))
  },
)

test('the pages of a replaced log are not served', async () => {
  const { bus, server } = await open({}, new QuietServer(10))
  const before = bus.subscribe({ lastEventId: 0 })
  await before.next()
  await before.return()
  server.replace(`${EPOCH}2`)
  server.write(1100, { json: '{"v":1,"type":"new","data":null}' })
  await bus.catchUp()
  expect((await bus.subscribe({ lastEventId: 0 }).next()).value).toMatchObject({ id: 1, type: 'new' })
})
