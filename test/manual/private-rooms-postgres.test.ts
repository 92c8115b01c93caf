/** The private rooms of docs/guides/rooms.md as printed, in two servers that share a database. */

import { EventEmitter, once } from 'node:events'
import { createServer } from 'node:http'
import express from 'express'
import pg from 'pg'
import { expect, onTestFinished, test } from 'vitest'
import * as postgres from '../../src/backends/postgres/index.ts'
import { connectBus } from '../../src/client/index.ts'
import * as root from '../../src/index.ts'
import * as node from '../../src/server/node/index.ts'
import { listen } from '../support/http/write-rules.ts'
import { evaluate, printedWith } from '../support/manual/printed.ts'
import { describeWithDatabases } from '../support/postgres/bus.ts'

/** The cookie is the user, and Ann is the only member. A lookup waits for `continue` if somebody listens for `begun`. */
async function start(url: string) {
  const lookups = new EventEmitter()
  const members = new Set(['ann'])
  async function isMember(user: string) {
    const answer = members.has(user)
    if (lookups.emit('begun')) await once(lookups, 'continue')
    return answer
  }
  const app = express().use((req, _res, next) => {
    Object.assign(req, { user: req.headers.cookie && { id: req.headers.cookie } })
    next()
  })
  const pool = new pg.Pool({ connectionString: url })
  const accessChanges = await postgres.createPostgresBus({ pool, key: 'access-changes' })
  const code = printedWith('guides/rooms.md', 'isMember')
    .replace(/^declare function isMember.*/m, "import { accessChanges, app, isMember } from 'app'")
    .replace('process.env.DATABASE_URL', JSON.stringify(url))
    .replace("await createPostgresBus({ pool, key: 'access-changes' })", 'accessChanges') // CommonJS cannot await
  const printed = evaluate<{ pool: pg.Pool; rooms: root.BusRegistry }>(`${code}export { pool, rooms }`, {
    app: { accessChanges, app, isMember },
    express,
    pg,
    'resumable-bus': root,
    'resumable-bus/node': node,
    'resumable-bus/postgres': postgres,
  })
  onTestFinished(async () => {
    await Promise.all([printed.rooms.close(), accessChanges.close()])
    await Promise.all([printed.pool.end(), pool.end()])
  })
  const { host, port } = await listen(createServer(app))
  const room = `http://${host}:${port}/rooms/kitchen`
  const say = (cookie: string, from = cookie) =>
    fetch(room, {
      method: 'POST',
      headers: { cookie, 'content-type': 'application/json' },
      body: JSON.stringify({ from, text: 'hello' }),
    })
  function follow(headers = { cookie: 'ann' }) {
    const frames = connectBus(room, { lastEventId: 0, headers: () => headers, maxRetryMs: 10 })
    onTestFinished(() => frames.close())
    return frames
  }
  return { accessChanges, lookups, members, room, say, follow }
}

async function untilEnd(frames: AsyncIterable<unknown>) {
  for await (const _frame of frames);
}

describeWithDatabases('private rooms', (databases) => {
  test('replay to a member what was said on another server', async () => {
    const url = await databases.create()
    const [one, other] = [await start(url), await start(url)]
    expect((await one.say('ann')).status).toBe(204)
    expect((await other.follow().next()).value?.data).toEqual({ from: 'ann', text: 'hello' })
  })

  test.each([
    ['a visitor', '', 401],
    ['a user who is no member', 'bo', 403],
  ])('refuse %s', async (_, cookie, status) => {
    const { room, say } = await start(await databases.create())
    expect((await fetch(room, { headers: { cookie } })).status).toBe(status)
    expect((await say(cookie)).status).toBe(status)
  })

  test("refuse the previous user's tab", async () => {
    const { members, say, follow } = await start(await databases.create())
    members.add('bo')
    await say('bo')
    const headers = { cookie: 'bo' }
    const frames = follow(headers)
    await frames.next()
    headers.cookie = 'ann'
    await root.disconnectUser('bo')
    await expect(untilEnd(frames)).rejects.toMatchObject({ status: 401 })
    expect((await say('ann', 'bo')).status).toBe(401)
  })

  test('end the stream of a member whom another process has removed', async () => {
    const { accessChanges, members, say, follow } = await start(await databases.create())
    members.add('cy')
    await say('cy')
    const frames = follow({ cookie: 'cy' })
    await frames.next()
    members.delete('cy')
    await accessChanges.publish({ type: 'changed', data: { userId: 'cy' } })
    await expect(untilEnd(frames)).rejects.toMatchObject({ status: 403 })
  })

  test('end the stream of a member who is removed during the lookup', async () => {
    const { lookups, members, follow } = await start(await databases.create())
    const begun = once(lookups, 'begun')
    const ended = untilEnd(follow())
    await begun
    members.delete('ann')
    await root.disconnectUser('ann')
    lookups.emit('continue')
    await expect(ended).rejects.toMatchObject({ status: 403 })
  })
})
