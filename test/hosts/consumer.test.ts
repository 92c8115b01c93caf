import { join } from 'node:path'
import { build } from 'esbuild'
import { beforeAll, expect, test } from 'vitest'
import { copyConsumer, FORMATS, linkPeers } from '../package/support/consumers.ts'
import { run, usePackedProject } from '../package/support/project.ts'
import { describeOnPostgres, PostgresServer } from '../support/postgres/server.ts'
import { describeOnRedis, RedisServer } from '../support/redis/server.ts'

const project = usePackedProject()

beforeAll(() => linkPeers(project()))

for (const [commit, describeWithServer, server] of [
  ['5110485', describeOnRedis, RedisServer],
  ['e65251c', describeOnPostgres, PostgresServer],
  ['d4b5b25', describeOnPostgres, PostgresServer],
  ['2ddedf8', describeOnPostgres, PostgresServer],
  ['e173b88', describeOnPostgres, PostgresServer],
  ['795e5b6', describeOnPostgres, PostgresServer],
  ['0a07283', describeOnPostgres, PostgresServer],
  ['8d01851', describeOnPostgres, PostgresServer],
  ['1925ab1', describeOnPostgres, PostgresServer],
] as const) {
  describeWithServer(`a program that uses the exports of ${commit}`, () => {
    test.each(FORMATS)('runs as $format without a warning', async ({ format, type }) => {
      const { directory, files } = await copyConsumer(project(), commit, type)
      const { url } = await server.start()
      await build({ entryPoints: files, outdir: directory, format, platform: 'node' })
      const output = await run(project(), process.execPath, [join(directory, 'main.js'), url])
      expect(output).toEqual({ stdout: 'done\n', stderr: '' })
    })
  })
}
