/** The AI SDK and TanStack AI recipes with `chat-table.ts`, on two pools that share only the database. */

import type { UIMessage } from 'ai'
import { expect, test } from 'vitest'
import { evaluate, printedSql, recipeFile } from '../support/manual/printed.ts'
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
