/** The tracer settings of docs/backends/edge-cases.md as printed, with Sentry and OpenTelemetry exporting to memory. */

import { cp, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { transform } from 'esbuild'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { link, run, usePackedProject } from '../package/support/project.ts'
import { runtime } from '../runtimes/installed.ts'
import { printedCode } from '../support/manual/printed.ts'
import { describeOnPostgres, PostgresServer } from '../support/postgres/server.ts'
import { describeOnRedis, RedisServer } from '../support/redis/server.ts'
import { describeOnNode24 } from './support.ts'
import { typeCheck } from './tutorial-project.ts'

const FILES = ['sentry.ts', 'instrumentations.ts']
const REDIS_DATA = ['event-redis', 'state-redis', 'event-ioredis', 'state-ioredis']

const dataIn = (traces: string) => new Set(traces.match(/(?<=private-)[a-z-]+/g))

describeOnNode24('the tracer settings', () => {
  const project = usePackedProject()
  const inProject = (path: string) => join(project().directory, path)

  beforeAll(async () => {
    await link(project(), 'pg', 'redis', 'ioredis')
    for (const scope of ['node_modules/@opentelemetry', 'node_modules/@sentry'])
      await symlink(join(import.meta.dirname, scope), inProject(scope))
    await cp(join(import.meta.dirname, 'tracers-app.cjs'), inProject('app.cjs'))
    for (const file of FILES) {
      const source = printedCode('backends/edge-cases.md', file)
      const { code } = await transform(source, { loader: 'ts', format: 'cjs' })
      await writeFile(inProject(file), source)
      await writeFile(inProject(file.replace('.ts', '.cjs')), code)
    }
  })

  test('compile', () => typeCheck(project(), '--noEmit', '--strict', '--skipLibCheck', ...FILES))

  describeOnRedis('on Redis', () => {
    describeOnPostgres('and PostgreSQL', () => {
      let redis: RedisServer
      let postgres: PostgresServer
      beforeAll(async () => {
        redis = await RedisServer.startForFile()
        postgres = await PostgresServer.startForFile()
      })
      afterAll(() => Promise.all([redis?.end(), postgres?.end()]))

      async function traces(tracer: string, mode: string): Promise<string> {
        const args = ['app.cjs', tracer, mode, redis.url, postgres.url]
        return (await run(project(), runtime('node-24'), args)).stdout
      }

      test.each([
        ["Sentry's streamed spans", 'stream', REDIS_DATA],
        ["Sentry's transactions", 'static', REDIS_DATA],
        ["OpenTelemetry's spans", 'opentelemetry', [...REDIS_DATA, 'event-pg', 'state-pg', 'ephemeral-pg']],
      ])('keep events and states out of %s', async (_, tracer, leaked) => {
        const [control, advised] = await Promise.all([traces(tracer, 'control'), traces(tracer, 'advised')])
        expect(dataIn(control)).toEqual(new Set(leaked))
        expect(dataIn(advised)).toEqual(new Set())
        expect(advised).toMatch(/spublish/i)
        expect(advised).toContain('"postgresql"')
      })
    })
  })
})
