import { readdirSync } from 'node:fs'
import { cp, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { build } from 'esbuild'
import { beforeAll, describe, expect, test } from 'vitest'
import { describeOnPostgres, PostgresServer } from '../support/postgres-server.ts'
import { describeOnRedis, RedisServer } from '../support/redis-server.ts'
import { compile, textOf } from './support/compile.ts'
import { link, run, usePackedProject } from './support/project.ts'

const project = usePackedProject()

beforeAll(() =>
  link(project(), '@types/node', '@types/pg', '@types/ws', 'fast-check', 'libsql', 'pg', 'redis', 'ws'),
)

describe.each([
  { commit: '5110485', folder: 'consumer', describeWithServer: describeOnRedis, server: RedisServer },
  {
    commit: 'e65251c',
    folder: 'consumer-e65251c',
    describeWithServer: describeOnPostgres,
    server: PostgresServer,
  },
])('a program that uses the exports of $commit', ({ folder, describeWithServer, server }) => {
  describe.each([
    { format: 'esm', type: 'module', resolution: 'node16' },
    { format: 'cjs', type: 'commonjs', resolution: 'node10' },
  ] as const)('as $format', ({ format, type, resolution }) => {
    let directory: string
    let files: string[]

    beforeAll(async () => {
      const source = join(import.meta.dirname, folder)
      directory = join(project().directory, `${folder}-${format}`)
      files = readdirSync(source).map((name) => join(directory, name))
      await cp(source, directory, { recursive: true })
      await writeFile(join(directory, 'package.json'), JSON.stringify({ type }))
    })

    test(`compiles under ${resolution}`, () => {
      const faults = compile({
        directory,
        files,
        resolution,
        nodeTypes: true,
        options: { esModuleInterop: true },
      })
      expect(faults.map(textOf)).toEqual([])
    })

    describeWithServer('with its backends', () => {
      test('runs without a warning', async () => {
        const { url } = await server.start()
        await build({ entryPoints: files, outdir: directory, format, platform: 'node' })
        const output = await run(project(), process.execPath, [join(directory, 'main.js'), url])
        expect(output).toEqual({ stdout: 'done\n', stderr: '' })
      })
    })
  })
})
