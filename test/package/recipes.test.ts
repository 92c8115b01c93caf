/** Recipes of docs/guides/live-state.md, run as they stand there. test/hosts/vite.test.ts runs its components in a browser. */

import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { transform } from 'esbuild'
import { beforeAll, describe, expect, test } from 'vitest'
import { copyPrograms, link, ROOT, run, usePackedProject } from './support/project.ts'
import { fencesOf } from './support/readme.ts'

const PAGE = 'docs/guides/live-state.md'
const project = usePackedProject()
const fences = fencesOf(PAGE, await readFile(join(ROOT, PAGE), 'utf8'))

/** The code of the manual that has this text in it. */
async function recipe(text: string): Promise<string> {
  const fence = fences.find((one) => one.text.includes(text))
  if (fence === undefined) throw new Error(`${PAGE} has no code with ${text}`)
  return (await transform(fence.text, { loader: 'tsx', jsx: 'automatic' })).code.replace(
    /"\.\/(.+)\.tsx?"/g,
    '"./manual-$1.mjs"',
  )
}

beforeAll(async () => {
  await link(project(), 'react', 'react-dom', 'eventsource')
  await copyPrograms(project(), 'test/package/programs')
  await writeFile(join(project().directory, 'manual-jobs.mjs'), await recipe('// jobs.ts'))
  for (const file of ['job-store', 'job-list'])
    await writeFile(join(project().directory, `manual-${file}.mjs`), await recipe(`// ${file}.ts`))
})

/** Runs a recipe between other lines, and returns what it prints. */
async function printed(name: string, before: string, text: string, behind: string): Promise<string> {
  const given = "import { expectToFollow, jobs, projection, store, url } from './served-store.mjs'"
  const file = join(project().directory, `recipe-${name}.mjs`)
  await writeFile(file, [given, before, await recipe(text), behind].join('\n'))
  return (await run(project(), process.execPath, [file])).stdout.trim()
}

describe('a state that follows the stream', () => {
  const STATE = JSON.stringify({ 1: { title: 'Report', percent: 50 } })

  test('needs two listeners with an EventSource', async () => {
    const before = `import { EventSource as Source } from 'eventsource'
      globalThis.EventSource = class extends Source {
        constructor(path) {
          super(path === '/events' && url + '/without-names')
        }
      }
      let shown
      const show = (state) => (shown = state)`
    const behind = 'await expectToFollow(() => shown)'
    expect(await printed('eventsource', before, "new EventSource('/events')", behind)).toBe(STATE)
  })

  test('is empty in what React renders on a server, where no state was taken', async () => {
    const before = `import { createElement } from 'react'
      import { renderToString } from 'react-dom/server'`
    const behind = `await store.ready
      console.log(JSON.stringify([renderToString(createElement(App, { user: 'ann' })), Object.keys(store.getSnapshot())]))
      process.exit()`
    expect(await printed('react', before, '// React', behind)).toBe('["",["1"]]')
  })

  test('is in the first HTML of a page that took it along', async () => {
    const behind = `const taken = await takeState(projection)
      console.log(JSON.stringify([storeOf(taken, jobs.reduce).getSnapshot(), taken.lastEventId.endsWith(':1')]))
      process.exit()`
    const state = { 1: { title: 'Report', percent: 0 } }
    expect(await printed('rendered', '', 'takeState', behind)).toBe(JSON.stringify([state, true]))
  })
})
