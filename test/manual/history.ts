/** The recipes of docs/guides/history.md and docs/production/erasure.md, as printed, for any durable backend. */

import { expect, onTestFinished, test } from 'vitest'
import * as state from '../../src/extensions/state/index.ts'
import * as root from '../../src/index.ts'
import { sseResponse } from '../../src/server/web/index.ts'
import { importPrinted } from '../support/manual/printed.ts'
import { until } from '../support/until.ts'

type Message = { userId: string; text: string }

const { reduce, projectMessages, eraseUser } = importPrinted<{
  reduce(messages: Message[], event: root.BusEvent): Message[]
  projectMessages(room: root.BusLike): state.Projection<Message[]>
  eraseUser(room: root.BusLike, userId: string): Promise<void>
}>('production/erasure.md', 'erase.ts', { 'resumable-bus': root, 'resumable-bus/state': state })

const { startOver } = importPrinted<{
  startOver(bus: root.BusLike, initial: Message[]): () => Promise<state.Snapshot<Message[]>>
}>('guides/snapshots.md', 'start-over.ts')

export interface Storage {
  /** Another bus on the same log. */
  open(options?: { ringSize: number }): root.BusLike | Promise<root.BusLike>
  /** Everything that the backend's own tools can read, as text. */
  dump(): string | Promise<string>
}

const ada = { userId: 'user-ada', text: 'a secret' }
const bob = { userId: 'user-bob', text: 'hello' }

async function talk(room: root.BusLike): Promise<void> {
  await Promise.all([bob, ada, bob, ada, bob].map((data) => room.publish({ type: 'said', data })))
}

function openPage(room: root.BusLike, snapshot: state.Projection<Message[]>) {
  const fetch = async (url: unknown, init?: RequestInit) =>
    sseResponse(room, new Request(url as string, init), { snapshot })
  const store = state.createStore('http://localhost/events', { initial: [] as Message[], reduce, fetch })
  onTestFinished(() => store.close())
  return store
}

export function historyRecipes(create: () => Storage | Promise<Storage>): void {
  test('erasing leaves nothing of a user in storage, in projections or in pages, and keeps the others', async () => {
    const { open, dump } = await create()
    const [room, other] = [await open(), await open()]
    const messages = projectMessages(room)
    await messages.ready
    await talk(room)
    const page = openPage(room, messages)
    await until(() => page.getSnapshot().length === 5)
    expect(await dump()).toContain(ada.text)

    await eraseUser(room, ada.userId)
    const stored = await dump()
    expect(stored).toContain(bob.text)
    expect(stored).not.toContain(ada.text)
    expect(stored).not.toContain(ada.userId)
    await until(() => page.getSnapshot().length === 3)
    expect((await root.readHistory(other)).events).toEqual([])

    await Promise.all([room.close(), other.close()])
    const restarted = await open()
    const newPage = openPage(restarted, projectMessages(restarted))
    await newPage.ready
    expect([page.getSnapshot(), newPage.getSnapshot()]).toEqual([
      [bob, bob, bob],
      [bob, bob, bob],
    ])
  })

  test('erasing an ended room is refused, since its stored state would keep the data', async () => {
    const room = await (await create()).open()
    await projectMessages(room).ready
    await talk(room)
    await room.end()
    await expect(eraseUser(room, ada.userId)).rejects.toThrow('has ended')
  })

  test('a script that forgets the projection is refused, and succeeds with it', async () => {
    const { open, dump } = await create()
    const room = await open()
    await projectMessages(room).ready
    await talk(room)
    await room.close()

    const script = await open()
    await expect(eraseUser(script, ada.userId)).rejects.toMatchObject({ code: 'projection_behind' })
    const messages = projectMessages(script)
    await eraseUser(script, ada.userId)
    expect(messages.value).toEqual([bob, bob, bob])
    expect(await dump()).not.toContain(ada.text)
  })

  test('erasing is refused while the state is outdated, and deletes nothing', async () => {
    const { open } = await create()
    const room = await open()
    await projectMessages(room).ready
    await talk(room)
    await room.close()
    // A log with less than the default ring holds nothing for the state.
    const importer = await open({ ringSize: 100 })
    await Promise.all(Array.from({ length: 2000 }, () => importer.publish({ type: 'imported' })))
    await importer.close()

    for (let attempt = 0; attempt < 2; attempt++) {
      const script = await open()
      const messages = projectMessages(script)
      await expect(eraseUser(script, ada.userId)).rejects.toMatchObject({ code: 'snapshot_too_old' })
      expect(messages.value).toHaveLength(5)
      await script.close()
    }
  })

  test('a projection whose events are gone starts over with the retained ones', async () => {
    const room = await (await create()).open()
    await talk(room)
    await room.trim?.(3)
    const messages = state.createProjection(room, {
      initial: [],
      reduce,
      storeAs: 'late',
      load: startOver(room, []),
    })
    await messages.ready
    expect(messages.value).toEqual([ada, bob])
  })

  test('a room whose first events are gone can be erased once a load has stored its first state', async () => {
    const { open } = await create()
    const room = await open()
    await talk(room)
    await room.trim?.(3)
    const load = startOver(room, [])
    await state.createProjection(room, { initial: [], reduce, storeAs: 'messages', load }).ready
    await room.close()

    const script = await open()
    const messages = projectMessages(script)
    await eraseUser(script, ada.userId)
    expect(messages.value).toEqual([bob])
  })

  test('paging walks back to the first retained message', async () => {
    const room = await (await create()).open()
    await Promise.all(Array.from({ length: 240 }, (_, n) => room.publish({ type: n % 2 ? 'typed' : 'said' })))
    await room.trim?.(20)
    const get = (from?: root.HistoryOptions) =>
      root.readHistory(room, { ...from, limit: 50, filter: ({ type }) => type === 'said' })
    const pages = [await get()]
    while (pages[0]?.hasMore)
      pages.unshift(await get({ before: pages[0].events[0]?.id, epoch: pages[0].epoch }))
    expect(pages.map(({ truncated }) => truncated)).toEqual([true, false, false])
    expect(pages.flatMap(({ events }) => events.map(({ id }) => id))).toEqual(
      Array.from({ length: 110 }, (_, n) => 21 + 2 * n),
    )
  })
}
