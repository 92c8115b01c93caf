/** The recipes for frameworks in docs/guides/live-state.md, run as they stand there with the real packages. */

import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { transform } from 'esbuild'
import { compile } from 'svelte/compiler'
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
  return (await transform(fence.text, { loader: 'tsx', jsx: 'automatic' })).code
}

beforeAll(async () => {
  await link(project(), 'react', 'react-dom', 'svelte', 'vue', 'eventsource')
  await copyPrograms(project(), 'test/package/programs')
  await writeFile(join(project().directory, 'manual-jobs.mjs'), await recipe('// jobs.ts'))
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

  test('is a store in Svelte', async () => {
    const behind =
      'let shown; liveJobs.subscribe((value) => (shown = value)); await expectToFollow(() => shown)'
    expect(await printed('svelte', '', 'svelte/store', behind)).toBe(STATE)
  })

  test('renders in a Svelte component that also uses runes', async () => {
    const code = await recipe('svelte/store')
    const name = /(\w+) = readable\(/.exec(code)?.[1]
    const { js, warnings } = compile(
      `<script>import { ${name} } from './svelte-store.mjs'; let draft = $state('Notes')</script>
      <p>{$${name}[1].title}</p><input bind:value={draft} />`,
      { generate: 'server' },
    )
    expect(warnings).toEqual([])
    const { directory } = project()
    await writeFile(
      join(directory, 'svelte-store.mjs'),
      `import { store } from './served-store.mjs'\n${code}`,
    )
    await writeFile(join(directory, 'svelte-component.mjs'), js.code)
    const program = `import { render } from 'svelte/server'
      import { store } from './served-store.mjs'
      import Component from './svelte-component.mjs'
      await store.ready
      console.log(render(Component).body)
      process.exit()`
    const { stdout } = await run(project(), process.execPath, ['--input-type=module', '--eval', program])
    expect(stdout).toMatch(/<p>Report<\/p>.*value="Notes"/)
  })

  test('is a ref in Vue', async () => {
    const before = "import { effectScope, watchEffect } from 'vue'"
    const behind =
      'const state = effectScope().run(useJobs); let shown; watchEffect(() => (shown = state.value)); await expectToFollow(() => shown)'
    expect(await printed('vue', before, "from 'vue'", behind)).toBe(STATE)
  })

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
      console.log(JSON.stringify([renderToString(createElement(JobList)), Object.keys(store.getSnapshot())]))
      process.exit()`
    expect(await printed('react', before, "from 'react'", behind)).toBe('["",["1"]]')
  })

  test('is in the first HTML of a page that took it along', async () => {
    const behind = `const taken = await takeState()
      console.log(JSON.stringify([storeOf(taken).getSnapshot(), taken.lastEventId.endsWith(':1')]))
      process.exit()`
    const state = { 1: { title: 'Report', percent: 0 } }
    expect(await printed('rendered', '', 'takeState', behind)).toBe(JSON.stringify([state, true]))
  })
})
