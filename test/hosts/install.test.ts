import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { cp, mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { connectBus } from '../../src/client/index.ts'
import { addressOf } from '../demo/demo.ts'
import { compile } from '../package/support/compile.ts'
import { ROOT, usePackedProject } from '../package/support/project.ts'
import {
  BUILD_MS,
  describeHost,
  execute,
  fencesIn,
  serve,
  temporaryFolder,
  userEnvironment,
} from './support.ts'

vi.setConfig({ testTimeout: BUILD_MS })

const PNPM = join(import.meta.dirname, 'node_modules/@pnpm/exe.linux-x64/pnpm')
const YARN_1 = join(import.meta.dirname, 'node_modules/yarn/bin/yarn.js')

/** A repository with the working tree as its only commit, so that uncommitted changes are tested too. */
async function createRepository(source = ROOT): Promise<string> {
  const folder = await temporaryFolder()
  const git = (...args: string[]) => execute(folder, 'git', ...args)
  await cp(source, folder, {
    recursive: true,
    filter: (path) => !/\/(\.git|\.next|node_modules|dist)$/.test(path),
  })
  await git('init', '--quiet')
  await git('add', '.')
  await git(
    '-c',
    'user.name=test',
    '-c',
    'user.email=test@localhost',
    'commit',
    '--no-gpg-sign',
    '-qm',
    'Test',
  )
  return folder
}

async function createApp(): Promise<string> {
  const app = await temporaryFolder()
  await writeFile(join(app, 'package.json'), JSON.stringify({ name: 'app', private: true }))
  return app
}

async function expectQuickStartToRun(app: string): Promise<void> {
  const quickStart = (await fencesIn('docs/start/sse.md')).find(({ text }) => text.includes('/client.js'))
  if (!quickStart) throw new Error('the manual has no page without a bundler')
  await writeFile(join(app, 'server.mjs'), quickStart.text)
  const { url } = await serve(app, ['server.mjs'])
  expect(await (await fetch(url)).text()).toContain('connectBus')
  expect(await (await fetch(`${url}/client.js`)).text()).toMatch(/export \{.*connectBus/)
  const steps: unknown[] = []
  for await (const frame of connectBus(`${url}/events`, { lastEventId: 0, maxRetries: 0 })) {
    if (frame.type === 'progress' && steps.push(frame.data) === 2) break
  }
  expect(steps).toEqual([{ step: 1 }, { step: 2 }])
  expect(await execute(app, 'node', '-p', "typeof require('resumable-bus/fetch').resumable")).toBe(
    'function\n',
  )
  const header = "import { EventBus } from 'resumable-bus'\n"
  await writeFile(join(app, 'shared.cts'), `${header}export const bus = new EventBus()`)
  await writeFile(join(app, 'app.mts'), `${header}import { bus } from './shared.cjs'\nbus satisfies EventBus`)
  expect(
    compile({ directory: app, files: [join(app, 'app.mts')], resolution: 'node16', nodeTypes: false }),
  ).toEqual([])
}

describeHost('installing the package', () => {
  const project = usePackedProject()

  describe.each([
    ['npm', 'npm'],
    ['pnpm', PNPM],
  ])('with %s', (name, command) => {
    test('from a tarball runs the quick start', async () => {
      const app = await createApp()
      await execute(app, command, 'add', project().tarball)
      await expectQuickStartToRun(app)
    })

    test('from a git URL runs the quick start', async () => {
      const app = await createApp()
      const url = `git+${pathToFileURL(await createRepository())}`
      // pnpm runs no build of a dependency until the user allows it.
      if (name === 'pnpm')
        await writeFile(join(app, 'pnpm-workspace.yaml'), `allowBuilds:\n  'resumable-bus@${url}': true\n`)
      await execute(app, command, 'add', url)
      await expectQuickStartToRun(app)
    })
  })

  // A stand-in for the build, since Yarn would download every development dependency again.
  test('with Yarn 1 from a git URL runs the build', async () => {
    const { name, version, main, files, scripts } = project().manifest
    const source = await temporaryFolder()
    const write = (path: string, value: object) => writeFile(join(source, path), JSON.stringify(value))
    for (const folder of ['builder', 'scripts']) await mkdir(join(source, folder))
    await write('package.json', {
      name,
      version,
      main,
      files,
      scripts,
      devDependencies: { tsup: 'file:./builder' },
    })
    await write('builder/package.json', { name: 'tsup', version: '1.0.0' })
    await writeFile(
      join(source, 'builder/index.js'),
      `require('node:child_process').execSync("mkdir -p dist && echo 'exports.isBuilt = true' > ${main}")`,
    )
    await writeFile(join(source, 'scripts/build.mjs'), "import 'tsup'")
    const url = `git+${pathToFileURL(await createRepository(source))}`

    const app = await createApp()
    await execute(app, 'node', YARN_1, 'add', '--non-interactive', '--cache-folder', join(app, '.cache'), url)
    expect(await execute(app, 'node', '-p', "require('resumable-bus').isBuilt")).toBe('true\n')
  })

  test('in a clone builds nothing', async () => {
    const clone = await createRepository()
    await execute(clone, 'npm', 'ci', '--prefer-offline')
    expect(existsSync(join(clone, 'dist'))).toBe(false)
  })
})

describeHost('a fresh clone', () => {
  test('serves the demo and streams an event at the first `npm start`', async () => {
    const cwd = join(await temporaryFolder(), 'a clone')
    await execute(ROOT, 'git', 'clone', '--quiet', await createRepository(), cwd)
    const env = { ...userEnvironment(), PORT: '0' }
    const npm = spawn('npm', ['start'], { cwd, env, detached: true, stdio: ['ignore', 'pipe', 'pipe'] })
    const closed = once(npm, 'close')
    onTestFinished(async () => {
      if (npm.pid && npm.exitCode === null) process.kill(-npm.pid, 'SIGKILL')
      await closed
    })
    const url = await addressOf(npm).url

    expect(await (await fetch(url)).text()).toContain('<title>')
    const ids: number[] = []
    for await (const { id } of connectBus(`${url}/events?client=a`, { maxRetries: 0 })) {
      if (id !== undefined && ids.push(id) === 2) break
    }
    expect(ids).toEqual([1, 2])
  })
})
