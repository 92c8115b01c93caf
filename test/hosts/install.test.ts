import { existsSync } from 'node:fs'
import { cp, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { describe, expect, test, vi } from 'vitest'
import { connectBus } from '../../src/client/index.ts'
import { ROOT, usePackedProject } from '../package/support/project.ts'
import { BUILD_MS, describeOnNode24, execute, fencesIn, serve, temporaryFolder } from './support.ts'

vi.setConfig({ testTimeout: BUILD_MS })

const PNPM = join(import.meta.dirname, 'node_modules/@pnpm/exe.linux-x64/pnpm')

/** A repository with the working tree as its only commit, so that uncommitted changes are tested too. */
async function createRepository(): Promise<string> {
  const folder = await temporaryFolder()
  const git = (...args: string[]) => execute(folder, 'git', ...args)
  await cp(ROOT, folder, {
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
  const quickStart = (await fencesIn('README.md')).find(({ directive }) => directive.kind === 'serve')
  if (!quickStart) throw new Error('the README has no server')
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
  expect(existsSync(join(app, 'node_modules/resumable-bus/dist/fetch.d.ts'))).toBe(true)
}

describeOnNode24('installing the package', () => {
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

  test('in a clone builds nothing', async () => {
    const clone = await createRepository()
    await execute(clone, 'npm', 'ci', '--prefer-offline')
    expect(existsSync(join(clone, 'dist'))).toBe(false)
  })
})
