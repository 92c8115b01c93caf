/** Sentry and OpenTelemetry with their default settings, exporting to memory. */

import { cp, symlink } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { link, run, usePackedProject } from '../package/support/project.ts'
import { describeOnPostgres, PostgresServer } from '../support/postgres/server.ts'
import { describeOnRedis, RedisServer } from '../support/redis/server.ts'
import { describeHost } from './support.ts'

const dataIn = (traces: string) => new Set(traces.match(/(?<=private-)[a-z-]+/g))

describeHost('tracers', () => {
  const project = usePackedProject()
  const inProject = (path: string) => join(project().directory, path)

  beforeAll(async () => {
    await link(project(), 'pg', 'redis', 'ioredis')
    for (const scope of ['node_modules/@opentelemetry', 'node_modules/@sentry'])
      await symlink(join(import.meta.dirname, scope), inProject(scope))
    await cp(join(import.meta.dirname, 'tracers-app.cjs'), inProject('app.cjs'))
  })

  describeOnRedis('on Redis', () => {
    describeOnPostgres('and PostgreSQL', () => {
      let redis: RedisServer
      let postgres: PostgresServer
      beforeAll(async () => {
        redis = await RedisServer.startForFile()
        postgres = await PostgresServer.startForFile()
      })
      afterAll(() => Promise.all([redis?.end(), postgres?.end()]))

      test.each([
        ["Sentry's streamed spans", 'stream'],
        ["Sentry's transactions", 'static'],
        ["OpenTelemetry's spans", 'opentelemetry'],
      ])('have no events, idempotency keys or states in %s', async (_, tracer) => {
        const args = ['app.cjs', tracer, redis.url, postgres.url]
        const { stdout } = await run(project(), process.execPath, args)
        // The app's own script shows that arguments are recorded.
        expect(dataIn(stdout)).toEqual(new Set(['control-redis', 'control-ioredis']))
        expect(stdout).toMatch(/spublish/i)
        expect(stdout).toContain('"postgresql"')
      })
    })
  })
})
