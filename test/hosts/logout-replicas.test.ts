/** The logout of docs/production/security.md as printed, in two processes that share their sessions and a Redis bus. */

import { mkdir, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { beforeAll, expect, test } from 'vitest'
import { link, usePackedProject } from '../package/support/project.ts'
import { printedCode } from '../support/manual/printed.ts'
import { describeOnRedis, RedisServer } from '../support/redis/server.ts'
import { describeHost, serve, temporaryFolder } from './support.ts'

const printed = (file: string) => printedCode('production/security.md', file)

/** The sessions are files, so that they outlast an outage of Redis. */
const REPLICA = `
import { readFile, rm, writeFile } from 'node:fs/promises'
import express from 'express'
import session from 'express-session'
import passport from 'passport'
import { createClient } from 'redis'
import { EventBus, shareDisconnects } from 'resumable-bus'
import { serveSse } from 'resumable-bus/node'
import { createRedisBus } from 'resumable-bus/redis'

const { REDIS_URL, SESSIONS, TIMEOUT_MS } = process.env
const client = await createClient({ url: REDIS_URL }).on('error', () => {}).connect()
shareDisconnects(await createRedisBus({ client, key: 'access', timeoutMs: +TIMEOUT_MS, onDiagnostic() {} }))
const store = Object.assign(new session.Store(), {
  get: (id, done) => readFile(SESSIONS + id).then(JSON.parse).then((found) => done(null, found), () => done()),
  set: (id, value, done) => writeFile(SESSIONS + id, JSON.stringify(value)).then(() => done?.()),
  destroy: (id, done) => rm(SESSIONS + id, { force: true }).then(() => done?.()),
})
passport.serializeUser((user, done) => done(null, user))
passport.deserializeUser((user, done) => done(null, user))
const app = express().use(session({ store, secret: 'test', resave: false, saveUninitialized: false }), passport.session())
const bus = new EventBus()
${printed('routes.ts')}
app.get('/events', (req, res) =>
  req.user ? serveSse(bus, req, res, { user: req.user.id, maxDurationMs: 600_000 }) : res.sendStatus(401))
app.post('/login/:id', (req, res) => req.login({ id: Number(req.params.id) }, () => res.end()))
app.post('/say', (_, res) => res.json(bus.publish({ type: 'said', data: 'still here' })))
app.listen(0, '127.0.0.1')`

describeHost('a logout in several processes', () => {
  describeOnRedis('on Redis', () => {
    const project = usePackedProject()
    const folder = () => join(project().directory, 'replica')

    beforeAll(async () => {
      await link(project(), 'express', 'redis', '@types/express', '@types/node')
      for (const name of ['@types/express-session', 'express-session', 'passport'])
        await symlink(
          join(import.meta.dirname, 'node_modules', name),
          join(project().directory, 'node_modules', name),
        )
      await mkdir(folder())
      await writeFile(join(folder(), 'replica.mjs'), REPLICA)
    })

    async function deploy(timeoutMs = 60_000) {
      const redis = await RedisServer.start('--appendonly', 'yes')
      const env = {
        REDIS_URL: redis.url,
        SESSIONS: `${await temporaryFolder()}/`,
        TIMEOUT_MS: `${timeoutMs}`,
      }
      const [here, there] = await Promise.all([
        serve(folder(), ['replica.mjs'], env),
        serve(folder(), ['replica.mjs'], env),
      ])
      async function logIn(id: number) {
        const response = await fetch(`${here.url}/login/${id}`, { method: 'POST' })
        await response.text()
        const headers = { cookie: `${response.headers.get('set-cookie')?.split(';')[0]}` }
        const open = ({ url }: { url: string }) => fetch(`${url}/events`, { headers })
        const post = async (path: string) =>
          (await fetch(here.url + path, { method: 'POST', headers })).text()
        return { open, post, local: await open(here), remote: await open(there) }
      }
      /** Whether a stream of the other process still gets events. */
      async function isOpen(stream: Response) {
        await fetch(`${there.url}/say`, { method: 'POST' })
        for await (const text of stream.body?.pipeThrough(new TextDecoderStream()) ?? [])
          if (text.includes('still here')) return true
        return false
      }
      return { redis, here, there, isOpen, ann: await logIn(1), bob: await logIn(2) }
    }

    test.each(['/logout', '/login/3'])("%s ends only that user's streams, in both", async (path) => {
      const { there, ann, bob, isOpen } = await deploy()
      await ann.post(path)
      await Promise.all([ann.local.text(), ann.remote.text()])
      expect([(await ann.open(there)).status, await isOpen(bob.remote)]).toEqual([401, true])
    })

    test('a gap that hides it ends all streams', async () => {
      const { redis, there, ann, bob } = await deploy()
      there.terminate('SIGSTOP')
      await redis.call('CLIENT', 'KILL', 'TYPE', 'pubsub')
      await ann.post('/logout')
      await expect.poll(() => redis.call('XLEN', 'access')).toBe(1)
      await redis.call('DEL', 'access')
      there.terminate('SIGCONT')
      await Promise.all([ann.remote.text(), bob.remote.text()])
      expect([(await ann.open(there)).status, (await bob.open(there)).status]).toEqual([401, 200])
    })

    test('during an outage, it ends the local streams at once, and the others afterward', async () => {
      const { redis, ann } = await deploy()
      await redis.kill()
      await ann.post('/logout')
      await ann.local.text()
      await redis.up()
      expect(await ann.remote.text()).not.toContain('stream_error')
    })

    test('an outage beyond timeoutMs is printed, and crashes nothing', async () => {
      const { redis, here, ann, bob, isOpen } = await deploy(3000)
      await redis.kill()
      await ann.post('/logout')
      await expect.poll(here.output).toContain('may not learn of')
      expect([(await bob.open(here)).status, await isOpen(ann.remote)]).toEqual([200, true])
    })
  })
})
