import { join } from 'node:path'
import { build } from 'esbuild'
import { beforeAll, expect, test } from 'vitest'
import { copyConsumer, FORMATS, linkPeers } from '../package/support/consumer.ts'
import { run, usePackedProject } from '../package/support/project.ts'
import { describeOnPostgres, PostgresServer } from '../support/postgres/server.ts'
import { describeOnRedis, RedisServer } from '../support/redis/server.ts'

const project = usePackedProject()

beforeAll(() => linkPeers(project()))

describeOnRedis('a program that follows the manual, with Redis', () => {
  describeOnPostgres('and PostgreSQL', () => {
    test.each(FORMATS)('runs as $format without a warning', async ({ format, type }) => {
      const { directory, files } = await copyConsumer(project(), type)
      const urls = [(await RedisServer.start()).url, (await PostgresServer.start()).url]
      await build({ entryPoints: files, outdir: directory, format, platform: 'node' })
      const output = await run(project(), process.execPath, [join(directory, 'main.js'), ...urls])
      expect(output).toEqual({ stdout: 'done\n', stderr: '' })
    })
  })
})
