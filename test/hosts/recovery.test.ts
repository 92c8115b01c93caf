/** The script that recovers an outdated state, as printed, beside real processes on each backend. */

import { copyFile, mkdtemp, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { beforeAll, describe, expect, test } from 'vitest'
import { link, ROOT, usePackedProject } from '../package/support/project.ts'
import { describeOnPostgres, PostgresServer } from '../support/postgres/server.ts'
import { describeOnRedis, RedisServer } from '../support/redis/server.ts'
import { describeHost, execute, serve } from './support.ts'

const OPTIONS = `key: 'board', ringSize: 100, onDiagnostic() {}`
const PROJECT = `
  import { createProjection } from 'resumable-bus/state'
  import { bus } from './bus.ts'
  import { jobs } from './jobs.ts'
  const project = () => createProjection(bus, { ...jobs, storeAs: 'jobs' })
  const read = (projection) => projection.ready.then(() => String(projection.value), (error) => error.code)`

const FILES = {
  'jobs.ts': 'export const jobs = { initial: 0, reduce: (count) => count + 1 }',
  'publish.ts': `${PROJECT}
    if (process.argv[3]) await project().ready
    for (let n = 0; n < Number(process.argv[2]); n++) bus.publish({ type: 'paid' })
    await bus.close()`,
  'read.ts': `${PROJECT}
    console.log(await read(project()))
    await bus.close()`,
  'server.ts': `${PROJECT}
    import { createServer } from 'node:http'
    const projection = project()
    console.log(await read(projection))
    createServer(async (req, res) => res.end(await read(projection))).listen(3000)`,
}

describeHost('recover.ts', () => {
  const project = usePackedProject()
  beforeAll(() => link(project(), 'pg', 'redis'))

  function testOn(busModule: () => Promise<string>) {
    async function deploy() {
      const folder = await mkdtemp(join(project().directory, 'app-'))
      for (const [name, text] of Object.entries({ ...FILES, 'bus.ts': await busModule() }))
        await writeFile(join(folder, name), text)
      await copyFile(join(ROOT, 'examples/recipes/dashboard/recover.ts'), join(folder, 'recover.ts'))
      return { folder, run: async (...args: string[]) => (await execute(folder, 'node', ...args)).trim() }
    }

    test('skips only the gap, and nothing of a healthy state', async () => {
      const { folder, run } = await deploy()
      await run('publish.ts', '777', 'with the projection')
      expect([await run('recover.ts'), await run('read.ts')]).toEqual(['The state is healthy.', '777'])
      await run('publish.ts', '3000')
      expect(await run('read.ts')).toBe('snapshot_too_old')
      const failing = await serve(folder, ['server.ts'])

      expect(await run('recover.ts')).toBe('Skipped events 778 to 3677.')
      expect([await run('recover.ts'), await run('read.ts')]).toEqual(['The state is healthy.', '877'])
      await expect.poll(async () => (await fetch(failing.url)).text()).toBe('877')
      expect(failing.output()).toContain('snapshot_too_old')
    })

    test('refuses where no state is stored', async () => {
      const { run } = await deploy()
      await run('publish.ts', '50')
      expect(await run('recover.ts')).toBe('This log has dropped no events.')
      await run('publish.ts', '3000')
      await expect(run('recover.ts')).rejects.toThrow('Error: there is no stored state to recover')
      expect(await run('read.ts')).toBe('snapshot_too_old')
    })
  }

  describe('on SQLite', () =>
    testOn(
      async () => `
        import { createSqliteBus } from 'resumable-bus/sqlite'
        export const bus = createSqliteBus({ file: 'events.db', ${OPTIONS} })`,
    ))

  describeOnPostgres('on PostgreSQL', () =>
    testOn(
      async () => `
        import pg from 'pg'
        import { createPostgresBus } from 'resumable-bus/postgres'
        const pool = new pg.Pool({ connectionString: '${(await PostgresServer.start()).url}' })
        export const bus = await createPostgresBus({ pool, ${OPTIONS} })`,
    ),
  )

  describeOnRedis('on Redis', () =>
    testOn(
      async () => `
        import { createClient } from 'redis'
        import { createRedisBus } from 'resumable-bus/redis'
        const client = createClient({ url: '${(await RedisServer.start()).url}' })
        export const bus = await createRedisBus({ client, ${OPTIONS} })`,
    ),
  )
})
