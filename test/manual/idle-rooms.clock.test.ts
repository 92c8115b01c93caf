/** What the recipes do with a room that its registry has released, or closed. */

import * as events from 'node:events'
import { readFileSync } from 'node:fs'
import { expect, test, vi } from 'vitest'
import * as state from '../../src/extensions/state/index.ts'
import * as root from '../../src/index.ts'
import { useConsole } from '../support/console.ts'
import { evaluate, importPrinted, printedWith } from '../support/manual/printed.ts'
import { TestFile } from '../support/sqlite/bus.ts'

const printed = useConsole()
const idle = () => vi.advanceTimersByTimeAsync(400_000)
const dataOf = async (bus: root.BusLike) => (await root.readHistory(bus)).events.map(({ data }) => data)

function sqliteRooms() {
  const file = TestFile.forTest()
  return new root.BusRegistry({ create: (key) => file.open({}, key) })
}

test('a room with a source stores each event once, although the room is closed in between', async () => {
  const file = TestFile.forTest()
  const recipe = evaluate<{ prices: events.EventEmitter; tickers: root.BusRegistry }>(
    printedWith('guides/rooms.md', 'tickers'),
    {
      'node:events': events,
      'resumable-bus': root,
      'resumable-bus/sqlite': { createSqliteBus: () => file.open() },
    },
  )
  using tickers = recipe.tickers
  for (const price of [1, 2, 3]) {
    recipe.prices.emit('price', 'A', price)
    await idle()
    expect(tickers.size).toBe(0)
  }
  expect([await dataOf(tickers.get('A')), printed]).toEqual([[1, 2, 3], []])
})

test.each(['complete', 'failed'])(
  'a job with long silences stores its output and the status %s',
  async (status) => {
    using buses = sqliteRooms()
    async function* generate() {
      for (const word of ['one', 'two']) {
        yield word
        await idle()
      }
      if (status === 'failed') throw new Error('failed')
    }
    const source = /^async function run\(.*?^}/ms.exec(printedWith('guides/jobs.md', 'startJob'))
    const { run } = evaluate<{ run(name: string, bus: root.BusLike, signal: AbortSignal): Promise<void> }>(
      `import { buses, generate } from 'app'; export ${source}`,
      { app: { buses, generate } },
    )
    await run('job', buses.get('job'), new AbortController().signal)
    const bus = buses.get('job')
    expect([await dataOf(bus), bus.ended, printed]).toEqual([['one', 'two', status], true, []])
  },
)

test('the output of a finished job is still served after it has been idle', async () => {
  const recipe = printedWith('guides/jobs.md', 'startJob')
  const source = [/^const buses = .*/m, /^async function streamJob\(.*?^}/ms].map((part) => part.exec(recipe))
  const served: root.BusLike[] = []
  const { buses, streamJob } = evaluate<{
    buses: root.BusRegistry
    streamJob(name: string, req: object, res: object): Promise<void>
  }>(`import { BusRegistry, running, serveSse } from 'app'; export ${source.join('\nexport ')}`, {
    app: { ...root, running: new Map(), serveSse: (bus: root.BusLike) => served.push(bus) },
  })
  using _ = buses
  buses.get('job').publish({ type: 'status', data: 'complete' })
  buses.get('job').end()
  await idle()
  await streamJob('job', {}, {})
  expect([buses.size, await Promise.all(served.map(dataOf))]).toEqual([0, [['complete']]])
})

test('erasing every room of a registry reaches the quiet and the ended ones', async () => {
  const { eraseUser } = importPrinted<{ eraseUser(room: root.BusLike, userId: string): Promise<void> }>(
    'production/erasure.md',
    'erase.ts',
    { 'resumable-bus': root, 'resumable-bus/state': state },
  )
  using rooms = new root.BusRegistry()
  const say = (name: string) => rooms.get(name).publish({ type: 'said', data: { userId: 'ann' } })
  for (const name of ['quiet', 'ended']) say(name)
  rooms.get('ended').end()
  await idle()
  for (const name of ['active', 'just ended']) say(name)
  rooms.get('just ended').end()
  expect(rooms.entries()).toHaveLength(4)

  for (const [, room] of rooms.entries()) await eraseUser(room, 'ann')
  const left = await Promise.all(rooms.entries().map(async ([name, room]) => [name, await dataOf(room)]))
  expect(Object.fromEntries(left)).toEqual({ active: [], quiet: [] })
})

test('presence keeps its room open for as long as it announces users', async () => {
  using rooms = sqliteRooms()
  const { presenceChannel } = evaluate<{
    presenceChannel(bus: root.BusLike, user: string): { onOpen(info: object): void; onClose(): void }
  }>(readFileSync(new URL('../../examples/board/presence.mjs', import.meta.url), 'utf8'), {
    'resumable-bus': root,
  })
  const bus = rooms.get('lobby')
  const channel = presenceChannel(bus, 'ann')
  channel.onOpen({ resumed: false })
  await idle()
  expect(bus.closed).toBe(false)
  channel.onClose()
  await idle()
  expect([rooms.size, printed]).toEqual([0, []])
})
