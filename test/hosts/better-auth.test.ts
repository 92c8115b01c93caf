/** examples/recipes/better-auth.ts, wired as its first comment says, with the Hono route of docs/production/security.md. */

import { symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { beforeAll, describe, expect, test } from 'vitest'
import { link, usePackedProject } from '../package/support/project.ts'
import { printedCode, recipeFile } from '../support/manual/printed.ts'
import { within } from '../support/until.ts'
import { describeHost, serve } from './support.ts'
import { typeCheck } from './tutorial-project.ts'

const RECIPE = recipeFile('better-auth.ts')

/** Its arguments name the options that it has. `POST /outage` takes its database down. */
const APP = `/// <reference types="node" />
  import { serve } from '@hono/node-server'
  import { betterAuth } from 'better-auth'
  import { memoryAdapter } from 'better-auth/adapters/memory'
  import { admin } from 'better-auth/plugins'
  import { Hono } from 'hono'
  import { BusRegistry } from 'resumable-bus'
  import { sseResponse } from 'resumable-bus/web'
  import { createAuthHelpers, databaseHooks } from './better-auth.ts'

  const has = (option: string) => process.argv.includes(option)
  const tables: Record<string, object[]> = { user: [], session: [], account: [], verification: [] }
  const values = new Map<string, string>()
  const secondaryStorage = {
    get: async (key: string) => values.get(key) ?? null,
    set: async (key: string, value: string) => void values.set(key, value),
    delete: async (key: string) => void values.delete(key),
    getAndDelete: async (key: string) => [values.get(key) ?? null, values.delete(key)][0],
    increment: async () => 1,
  }
  const yourOptions = {
    baseURL: 'http://127.0.0.1',
    secret: 'only for this test: 0123456789abcdef',
    ...(has('database') && { database: memoryAdapter(tables) }),
    ...(has('secondaryStorage') && { secondaryStorage }),
    session: { cookieCache: { enabled: true }, storeSessionInDatabase: has('storeSessionInDatabase'), updateAge: 0 },
    emailAndPassword: { enabled: true },
    rateLimit: { enabled: false },
    plugins: [admin({ defaultRole: 'admin', allowImpersonatingAdmins: true })],
  }
  const inboxes = new BusRegistry()
  const app = new Hono()
  ${RECIPE.match(/(?<=^ \* {3}).*/gm)?.join('\n')}
  ${printedCode('production/security.md', 'hono.ts')}
  app.get('/sessions', (c) => c.json(tables.session))
  app.post('/outage', (c) => {
    Object.defineProperty(tables, 'session', { get() { throw new Error('the database is down') } })
    return c.body(null, 204)
  })
  serve({ fetch: app.fetch, port: 0, hostname: '127.0.0.1' })`

/** A browser that keeps the cookies of its sign-up, whatever later responses say. */
async function signUp(url: string, name: string) {
  const headers = { origin: 'http://127.0.0.1', 'content-type': 'application/json', cookie: '' }
  const post = (path: string, fields: object = {}) => {
    const body = JSON.stringify({
      name,
      email: `${name}@example.com`,
      password: 'a long password',
      ...fields,
    })
    return fetch(`${url}/api/auth/${path}`, { method: 'POST', headers, body })
  }
  const response = await post('sign-up/email')
  headers.cookie = response.headers
    .getSetCookie()
    .map((cookie) => cookie.split(';')[0])
    .join('; ')
  expect(headers.cookie).toContain('session_data')
  const { id } = (await response.json()).user
  const watch = (origin = url, method = 'GET') => fetch(`${origin}/events`, { method, headers })
  return { id, post, watch, reconnect: async (origin = url) => (await watch(origin, 'HEAD')).status }
}

describeHost('the Better Auth recipe', () => {
  const project = usePackedProject()
  const start = (...options: string[]) => serve(project().directory, ['app.ts', ...options])

  beforeAll(async () => {
    const inProject = (path: string) => join(project().directory, path)
    await link(project(), 'hono', '@hono/node-server', '@types/node')
    await symlink(
      join(import.meta.dirname, 'node_modules/better-auth'),
      inProject('node_modules/better-auth'),
    )
    const files = { 'app.ts': APP, 'better-auth.ts': RECIPE }
    for (const [name, text] of Object.entries(files)) await writeFile(inProject(name), text)
  })

  test('compiles', () =>
    typeCheck(
      project(),
      '--noEmit',
      '--strict',
      '--skipLibCheck',
      '--rewriteRelativeImportExtensions',
      'app.ts',
    ))

  describe.each(
    [['database'], ['database', 'secondaryStorage', 'storeSessionInDatabase']].map((one) => [one]),
  )('with %j', (options) => {
    test.each([
      ['sign-out', {}, 401],
      ['revoke-sessions', {}, 401],
      // This is why the page must sign out first.
      ['sign-up/email', { email: 'bob@example.com' }, 200],
      ['sign-in/email', {}, 200],
      ['revoke-other-sessions', {}, 200],
    ])("ends Ann's stream at %s with %j, and her cookie then gets %d", async (path, fields, status) => {
      const ann = await signUp((await start(...options)).url, 'ann')
      const stream = await ann.watch()
      expect([stream.status, (await ann.post(path, fields)).status]).toEqual([200, 200])
      await within(stream.text(), 'the end of the stream')
      expect(await ann.reconnect()).toBe(status)
    })

    test('ends the stream of a banned user, and prints no warning', async () => {
      const { url, output } = await start(...options)
      const [ann, boss] = [await signUp(url, 'ann'), await signUp(url, 'boss')]
      const stream = await ann.watch()
      expect([stream.status, (await boss.post('admin/ban-user', { userId: ann.id })).status]).toEqual([
        200, 200,
      ])
      await within(stream.text(), 'the end of the stream')
      expect(await ann.reconnect()).toBe(401)
      expect(output()).not.toContain('storeSessionInDatabase')
    })
  })

  test('ends the stream of an administrator who impersonates a user', async () => {
    const { url } = await start('database')
    const [ann, boss] = [await signUp(url, 'ann'), await signUp(url, 'boss')]
    const stream = await boss.watch()
    expect((await boss.post('admin/impersonate-user', { userId: ann.id })).status).toBe(200)
    await within(stream.text(), 'the end of the stream')
  })

  test('with `secondaryStorage` alone, warns at startup, and still ends a stream at sign-out', async () => {
    const { url, output } = await start('database', 'secondaryStorage')
    const ann = await signUp(url, 'ann')
    const stream = await ann.watch()
    await ann.post('sign-out')
    await within(stream.text(), 'the end of the stream')
    expect(await ann.reconnect()).toBe(401)
    expect(output()).toContain('storeSessionInDatabase')
  })

  test('without a database, keeps a user signed in across a restart, and ends a stream at sign-out', async () => {
    const ann = await signUp((await start()).url, 'ann')
    expect(await ann.reconnect((await start()).url)).toBe(200)
    const stream = await ann.watch()
    await ann.post('sign-out')
    await within(stream.text(), 'the end of the stream')
  })

  test('does not renew the session for a stream', async () => {
    const { url } = await start('database')
    const sessions = async () => (await fetch(`${url}/sessions`)).json()
    const ann = await signUp(url, 'ann')
    const before = await sessions()
    expect(await ann.reconnect()).toBe(200)
    expect(await sessions()).toEqual(before)
  })

  test('removes the cookie at a sign-out while the database is down', async () => {
    const { url } = await start('database')
    const ann = await signUp(url, 'ann')
    await fetch(`${url}/outage`, { method: 'POST' })
    expect(await ann.reconnect()).toBe(500)
    const response = await ann.post('sign-out')
    expect([response.status, response.headers.get('set-cookie')]).toEqual([
      200,
      expect.stringMatching(/session_token=;/),
    ])
  })
})
