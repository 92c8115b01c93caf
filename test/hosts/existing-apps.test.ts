/** Apps with libraries that are years old, or with a bundled server. */

import { writeFile } from 'node:fs/promises'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { expect, test } from 'vitest'
import webpack from 'webpack'
import { run, usePackedProject } from '../package/support/project.ts'
import { PostgresServer } from '../support/postgres/server.ts'
import { RedisServer } from '../support/redis/server.ts'
import { BUILD_MS, describeHost, execute, temporaryFolder } from './support.ts'

describeHost('an existing app', () => {
  const project = usePackedProject()

  test('installs beside old peers, which work or are refused clearly', { timeout: BUILD_MS }, async () => {
    const app = await temporaryFolder()
    const dependencies = { 'fast-check': '2', ioredis: '4', pg: '8.5' }
    await writeFile(join(app, 'package.json'), JSON.stringify({ private: true, dependencies }))
    await execute(app, 'npm', 'install', project().tarball)
    const require = createRequire(join(app, 'package.json'))
    const pool = new (require('pg').Pool)({ connectionString: (await PostgresServer.start()).url })
    const client = new (require('ioredis'))((await RedisServer.start()).url, { lazyConnect: true })
    for (const bus of [
      await require('resumable-bus/postgres').createPostgresBus({ pool, key: 'room' }),
      await require('resumable-bus/redis').createRedisBus({ client, key: 'room' }),
    ]) {
      expect(await bus.publish({ type: 'said' })).toMatchObject({ id: 1 })
      await bus.close()
    }
    expect(require('resumable-bus/testing').busScenarios).toThrow('fast-check 3 or later')
  })

  test('opens a SQLite file from a webpack bundle, which builds without warnings', async () => {
    const { directory } = project()
    const entry = join(directory, 'server.mjs')
    await writeFile(
      entry,
      `import { createSqliteBus } from 'resumable-bus/sqlite'
      createSqliteBus({ file: 'events.db', key: 'room' }).publish({ type: 'said' }).then(({ id }) => console.log(id))`,
    )
    const stats = await promisify<webpack.Configuration, webpack.Stats | undefined>(webpack)({
      mode: 'development',
      target: 'node',
      entry,
      output: { path: directory, filename: 'bundle.cjs' },
    })
    expect(stats?.compilation.warnings).toEqual([])
    expect((await run(project(), process.execPath, ['bundle.cjs'])).stdout).toBe('1\n')
  })
})
