import { join } from 'node:path'
import { build } from 'esbuild'
import { beforeAll, expect, test } from 'vitest'
import { CONSUMERS, copyConsumer, FORMATS, linkPeers } from '../package/support/consumers.ts'
import { run, usePackedProject } from '../package/support/project.ts'
import { describeOnPostgres, PostgresServer } from '../support/postgres/server.ts'
import { describeOnRedis, RedisServer } from '../support/redis/server.ts'

/** These programs store a state on a default ring, without `load`. */
const WITH_RING_NOTICE = ['e65251c', '2ddedf8']

const project = usePackedProject()

beforeAll(() => linkPeers(project()))

for (const consumer of CONSUMERS) {
  const [describeWithServer, server] = consumer.usesRedis
    ? [describeOnRedis, RedisServer]
    : [describeOnPostgres, PostgresServer]
  describeWithServer(`a program that uses the exports of ${consumer.commit}`, () => {
    test.each(FORMATS)('runs as $format without an unexpected warning', async ({ format, type }) => {
      const { directory, files } = await copyConsumer(project(), consumer, type)
      const { url } = await server.start()
      await build({ entryPoints: files, outdir: directory, format, platform: 'node' })
      const output = await run(project(), process.execPath, [join(directory, 'main.js'), url])
      const stderr = WITH_RING_NOTICE.includes(consumer.commit)
        ? expect.stringMatching(/^resumable-bus: with the default ringSize.*\n$/)
        : ''
      expect(output).toEqual({ stdout: 'done\n', stderr })
    })
  })
}
