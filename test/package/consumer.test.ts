import { readdirSync } from 'node:fs'
import { cp, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { build } from 'esbuild'
import { beforeAll, describe, expect, test } from 'vitest'
import { describeOnRedis, RedisServer } from '../support/redis-server.ts'
import { compile, textOf } from './support/compile.ts'
import { link, run, usePackedProject } from './support/project.ts'

const SOURCE = join(import.meta.dirname, 'consumer')
const project = usePackedProject()

beforeAll(() => link(project(), '@types/node', '@types/ws', 'ws', 'redis', 'libsql'))

describe.each([
  { format: 'esm', type: 'module', resolution: 'node16' },
  { format: 'cjs', type: 'commonjs', resolution: 'node10' },
] as const)('a $format program that uses every export of 5110485', ({ format, type, resolution }) => {
  let directory: string
  let files: string[]

  beforeAll(async () => {
    directory = join(project().directory, format)
    files = readdirSync(SOURCE).map((name) => join(directory, name))
    await cp(SOURCE, directory, { recursive: true })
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

  describeOnRedis('with its backends', () => {
    test('runs without a warning', async () => {
      const redis = await RedisServer.start()
      await build({ entryPoints: files, outdir: directory, format, platform: 'node' })
      const output = await run(project(), process.execPath, [join(directory, 'main.js'), redis.url])
      expect(output).toEqual({ stdout: 'done\n', stderr: '' })
    })
  })
})
