/** The private rooms of docs/guides/rooms.md as printed, in two servers that share a database. */

import { EventEmitter, once } from 'node:events'
import { createServer } from 'node:http'
import * as stream from 'node:stream'
import express from 'express'
import pg from 'pg'
import { expect, onTestFinished, test } from 'vitest'
import * as postgres from '../../src/backends/postgres/index.ts'
import { connectBus } from '../../src/client/index.ts'
import * as root from '../../src/index.ts'
import * as node from '../../src/server/node/index.ts'
import { listen } from '../support/http/write-rules.ts'
import { evaluate, printedWith, recipeFile } from '../support/manual/printed.ts'
import { describeWithDatabases } from '../support/postgres/bus.ts'

/** The cookie is the user, and Ann is the only member. A lookup waits for `continue` if somebody listens for `begun`. */
async function start(url: string) {
  const lookups = new EventEmitter()
  async function isMember(user: string) {
    if (lookups.emit('begun')) await once(lookups, 'continue')
    return user === 'ann'
  }
  const app = express().use((req, _res, next) => {
    Object.assign(req, { user: req.headers.cookie && { id: req.headers.cookie } })
    next()
  })
  const logout = evaluate<{ endStreams(user: string): void }>(recipeFile('express/logout.ts'), {
    'node:stream': stream,
  })
  const code = printedWith('guides/rooms.md', 'isMember')
    .replace(/^declare function isMember.*/m, "import { app, isMember } from 'app'")
    .replace('process.env.DATABASE_URL', JSON.stringify(url))
  const { pool, rooms } = evaluate<{ pool: pg.Pool; rooms: root.BusRegistry }>(
    `${code}export { pool, rooms }`,
    {
      app: { app, isMember },
      express,
      pg,
      'resumable-bus': root,
      'resumable-bus/node': node,
      'resumable-bus/postgres': postgres,
      './logout.ts': logout,
    },
  )
  onTestFinished(() => rooms.close().then(() => pool.end()))
  const { host, port } = await listen(createServer(app))
  const urlOf = (user: string) => `http://${host}:${port}/rooms/kitchen?user=${user}`
  const say = (cookie: string, user = cookie) =>
    fetch(urlOf(user), {
      method: 'POST',
      headers: { cookie, 'content-type': 'application/json' },
      body: '{"text":"hello"}',
    })
  return { ...logout, lookups, urlOf, say }
}

describeWithDatabases('private rooms', (databases) => {
  test('replay to a member what was said on another server', async () => {
    const url = await databases.create()
    const [one, other] = [await start(url), await start(url)]
    expect((await one.say('ann')).status).toBe(204)
    const frames = connectBus(other.urlOf('ann'), { lastEventId: 0, headers: { cookie: 'ann' } })
    onTestFinished(() => frames.close())
    expect((await frames.next()).value?.data).toEqual({ from: 'ann', text: 'hello' })
  })

  test.each([
    ['a visitor', '', '', 401],
    ["the previous user's tab", 'ann', 'bo', 401],
    ['a user who is no member', 'bo', 'bo', 403],
  ])('refuse %s', async (_, cookie, user, status) => {
    const { urlOf, say } = await start(await databases.create())
    expect((await fetch(urlOf(user), { headers: { cookie } })).status).toBe(status)
    expect((await say(cookie, user)).status).toBe(status)
  })

  test('send nothing to a user who logs out during the lookup', async () => {
    const { lookups, urlOf, say, endStreams } = await start(await databases.create())
    await say('ann')
    const begun = once(lookups, 'begun')
    const response = fetch(urlOf('ann'), { headers: { cookie: 'ann', 'last-event-id': '0' } })
    await begun
    endStreams('ann')
    lookups.emit('continue')
    expect(await (await response).text()).not.toContain('hello')
  })
})
