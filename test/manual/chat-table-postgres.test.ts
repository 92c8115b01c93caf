/** The AI SDK and TanStack AI recipes with `chat-table.ts`, on two pools that share only the database. */

import * as util from 'node:util'
import type { UIMessage } from 'ai'
import type { PoolClient } from 'pg'
import { expect, test } from 'vitest'
import { evaluate, printedSql, printedWith, recipeFile } from '../support/manual/printed.ts'
import { describeWithDatabases, poolOf, sql } from '../support/postgres/bus.ts'
import { until } from '../support/until.ts'
import { chatServer, textOf } from './chat-recipe.ts'
import { tanstackServer } from './tanstack-recipe.ts'

const RECIPE = recipeFile('ai-sdk/chat-table.ts')
const nameOf = (id: string) => JSON.stringify(['ada', id])

function tableAt(url: string) {
  const Pool = new Proxy(class {}, { construct: () => poolOf(url) })
  return evaluate<{
    load(name: string): Promise<UIMessage[]>
    update<Item>(name: string, change: (saved: Item[]) => Item[]): Promise<void>
  }>(RECIPE, { pg: { Pool } })
}

describeWithDatabases('chat-table.ts', (databases) => {
  async function start() {
    const url = await databases.create()
    await sql(url, `${/create table.*/.exec(RECIPE)}`)
    const server = chatServer()
    const [table, other] = [tableAt(url), tableAt(url)]
    const routes = [table, other].map((storage) => server.startProcess(storage))
    const ask = (id: string, text: string, n = 0) =>
      server.openTab(routes[n % 2], id).chat.sendMessage({ text })
    const savedTexts = async (id: string) => (await table.load(nameOf(id))).map(textOf)
    return { ...server, url, ask, savedTexts }
  }

  test('keeps every turn of simultaneous questions, in more chats than a pool has connections', async () => {
    const { ask, savedTexts } = await start()
    const ids = Array.from({ length: 30 }, (_, n) => `chat${n}`)
    await Promise.all(ids.flatMap((id) => [1, 2, 3].map((n) => ask(id, `Q${n}`, n))))
    for (const id of ids) {
      const turns = (await savedTexts(id)).join('').match(/Q\dA\d/g)
      expect(turns?.sort()).toEqual(['Q1A1', 'Q2A2', 'Q3A3'])
    }
  })

  test('does not create the row of a chat again that was deleted during a response', async () => {
    const { url, ask, paused, release } = await start()
    const asked = ask('chat', 'Q1 slow')
    await until(() => paused.length > 0)
    await sql(url, 'delete from chats')
    release()
    await asked
    expect(await sql(url, 'select name from chats')).toEqual([])
  })

  test('runs a tool of TanStack AI once if tabs on two processes approve it at once', async () => {
    const url = await databases.create()
    await sql(url, printedSql('integrations/ai-sdk.md', 'create table chats'))
    const server = await tanstackServer([tableAt(url), tableAt(url)])
    await (await server.openTab()).ask('Q1 pay')
    const tabs = await Promise.all([0, 1, 0, 1].map((process) => server.openTab(process)))
    let waiting = 0
    server.beforeWrite = async () => {
      waiting++
      await until(() => waiting >= tabs.length)
    }
    server.duringPayment = async () => {
      await until(() => server.payments.length + tabs.flatMap(({ errors }) => errors).length >= tabs.length)
    }
    for (const { answer } of tabs) answer(true)
    await Promise.all(tabs.map(({ settled }) => settled()))
    expect([server.payments, await server.reloaded()]).toEqual([['ann 7'], 'Q1 pay | A1 | Done'])
  })
})

describeWithDatabases("the manual's update for a row per message", (databases) => {
  async function start() {
    const url = await databases.create()
    await sql(
      url,
      `create table chats (id text primary key, user_id text);
       create table messages (chat_id text references chats on delete cascade, id text, position int, role text, parts jsonb, metadata jsonb, primary key (chat_id, id));
       insert into chats values ('chat', 'ada'), ('other', 'bob')`,
    )
    const pool = poolOf(url)
    async function transaction(work: (db: PoolClient) => Promise<void>) {
      const db = await pool.connect()
      await db.query('begin')
      await work(db).finally(() => db.query('commit').finally(() => db.release()))
    }
    const code = printedWith('integrations/ai-sdk.md', 'for update')
    const { update } = evaluate<{ update(...args: unknown[]): Promise<void> }>(
      code.replace(/^declare function transaction.*/m, "import { transaction } from 'db'"),
      { db: { transaction }, 'node:util': util },
    )
    const server = chatServer()
    const processes = [0, 1].map(() =>
      server.startProcess({ update: (name, change) => update(...JSON.parse(name), change) }),
    )
    const load = async () =>
      (await sql(url, 'select id, role, parts from messages order by position')) as unknown as UIMessage[]
    return { ...server, url, load, open: (n: number, id?: string) => server.openTab(processes[n], id) }
  }

  test('runs a tool once if tabs on two processes approve it at once, and follows an edit', async () => {
    const { open, load, payments } = await start()
    const [first, second] = [open(0), open(1)]
    await first.chat.sendMessage({ text: 'Q1 pay' })
    second.chat.messages = await load()
    await Promise.all([first.approve(), second.approve()])
    expect([payments.length, (await load()).map(textOf)]).toEqual([1, ['Q1 pay', 'A1.[paid]done.']])
    await first.chat.sendMessage({ text: 'Q2', messageId: first.chat.messages[0]?.id as string })
    expect((await load()).map(textOf)).toEqual(['Q2', 'A2.'])
  })

  test("writes neither into a deleted chat nor into another user's", async () => {
    const { url, open, load, paused, release } = await start()
    const [own, foreign] = [open(0).chat, open(0, 'other').chat]
    const asked = own.sendMessage({ text: 'Q1 slow' })
    await until(() => paused.length > 0)
    await sql(url, "delete from chats where id = 'chat'")
    release()
    await asked
    for (const chat of [own, foreign]) await chat.sendMessage({ text: 'Q2' })
    expect([own.error, foreign.error, await load()]).toMatchObject([
      { statusCode: 409 },
      { statusCode: 409 },
      [],
    ])
  })
})
