import { join } from 'node:path'
import { build } from 'esbuild'
import { rollup } from 'rollup'
import { beforeAll, describe, expect, test } from 'vitest'
import { SCENARIO } from '../runtimes/expected.ts'
import { copyPrograms, link, type Project, runJson, usePackedProject } from './support/project.ts'

const project = usePackedProject()

beforeAll(async () => {
  await copyPrograms(project(), 'test/runtimes')
  await copyPrograms(project(), 'test/package/programs')
})

type Bundler = (project: Project, input: string, output: string) => Promise<unknown>

const withEsbuild: Bundler = ({ directory }, input, output) =>
  build({
    entryPoints: [input],
    outfile: output,
    absWorkingDir: directory,
    bundle: true,
    minify: true,
    format: 'esm',
    target: 'es2022',
  })

const withRollup: Bundler = async ({ packageDirectory }, input, output) => {
  const bundle = await rollup({
    input,
    plugins: [
      {
        name: 'resolve',
        resolveId(source) {
          if (!/^resumable-bus(\/|$)/.test(source)) return null
          const name = source.split('/')[1] ?? 'index'
          return { id: join(packageDirectory, 'dist', `${name}.js`), moduleSideEffects: false }
        },
      },
    ],
  })
  await bundle.write({ file: output, format: 'es' })
}

describe('what a bundler leaves of the package', () => {
  // Each drops what it takes for dead: code that works by a side effect it does not know of would be gone.
  test.each([
    ['esbuild', withEsbuild],
    ['Rollup', withRollup],
  ])('does the same: %s', async (name, bundler) => {
    const output = join(project().directory, `${name}.mjs`)
    await bundler(project(), join(project().directory, 'bundled.mjs'), output)
    expect(await runJson(project(), output)).toEqual({ scenario: SCENARIO, shared: { serialised: 1 } })
  })
})

describe('resumable-bus/ai-sdk', () => {
  async function bundle(contents: string, alias: Record<string, string> = {}): Promise<string> {
    const stdin = { contents, resolveDir: project().directory }
    const { outputFiles } = await build({
      stdin,
      alias,
      bundle: true,
      write: false,
      format: 'esm',
      logLevel: 'error',
    })
    return outputFiles[0]?.text ?? ''
  }

  test("a page's bundle has no server code, of this package or of the SDK", async () => {
    await link(project(), 'ai')
    const names = ['function beginTurn', 'function resumable(', 'function convertToModelMessages']
    const namesIn = (code: string) => names.filter((name) => code.includes(name))
    const page = await bundle("export { ResumableChatTransport } from 'resumable-bus/ai-sdk'")
    const server = await bundle("export * from 'resumable-bus/ai-sdk'; export * from 'resumable-bus/fetch'")
    expect([namesIn(page), namesIn(server)]).toEqual([[], names])
  })

  test('loads with an `ai` that lacks its functions, and names the version that it needs', async () => {
    const code = await bundle("export * from 'resumable-bus/ai-sdk'", {
      ai: 'data:text/javascript,export {}',
    })
    const entry = await import(`data:text/javascript,${encodeURIComponent(code)}`)
    await expect(entry.beginTurn({}, {})).rejects.toMatchObject({ code: 'sdk_outdated' })
    expect(() => new entry.ResumableChatTransport({})).toThrow('version 7')
  })
})
