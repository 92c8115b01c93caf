import { join } from 'node:path'
import { build } from 'esbuild'
import { beforeAll, expect, test } from 'vitest'
import { CONSUMERS, copyConsumer, FORMATS, linkPeers } from '../package/support/consumers.ts'
import { run, usePackedProject } from '../package/support/project.ts'
import { describeOnPostgres, PostgresServer } from '../support/postgres/server.ts'
import { describeOnRedis, RedisServer } from '../support/redis/server.ts'

const project = usePackedProject()

beforeAll(() => linkPeers(project()))

for (const consumer of CONSUMERS) {
  const [describeWithServer, server] = consumer.usesRedis
    ? [describeOnRedis, RedisServer]
    : [describeOnPostgres, PostgresServer]
  describeWithServer(`a program that uses the exports of ${consumer.commit}`, () => {
    test.each(FORMATS)('runs as $format without a warning', async ({ format, type }) => {
      const { directory, files } = await copyConsumer(project(), consumer, type)
      const { url } = await server.start()
      await build({ entryPoints: files, outdir: directory, format, platform: 'node' })
      const output = await run(project(), process.execPath, [join(directory, 'main.js'), url])
      expect(output).toEqual({ stdout: 'done\n', stderr: '' })
    })
  })
}
