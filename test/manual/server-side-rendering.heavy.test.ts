/** The manual's components on a server. With an absolute URL or a `fetch` option, whatever they start there would leak. */

import { transformSync } from 'esbuild'
import * as react from 'react'
import * as jsxRuntime from 'react/jsx-runtime'
import { renderToString as renderReact } from 'react-dom/server'
import { compile } from 'svelte/compiler'
// @ts-expect-error: compiled components import it, but it has no types.
import * as svelteInternals from 'svelte/internal/server'
import { render as renderSvelte } from 'svelte/server'
import { expect, test, vi } from 'vitest'
import * as vue from 'vue'
import { compileScript, parse } from 'vue/compiler-sfc'
import { renderToString as renderVue } from 'vue/server-renderer'
import { evaluate, printedCode, printedWith, recipeFile } from '../support/manual/printed.ts'

type Modules = Record<string, object>
const props = { user: 'ada', project: 'website', onLogout() {} }

async function inVue(source: string, modules: Modules): Promise<string> {
  const { content } = compileScript(parse(source).descriptor, { id: 'page', inlineTemplate: true })
  const { default: component } = evaluate<{ default: vue.Component }>(content, { ...modules, vue })
  return renderVue(vue.createSSRApp(component))
}

async function inSvelte(source: string, modules: Modules): Promise<string> {
  const { code } = compile(source, { generate: 'server' }).js
  const exports = evaluate<{ default: never }>(code, {
    ...modules,
    'svelte/internal/server': svelteInternals,
  })
  return renderSvelte(exports.default, { props } as never).body
}

async function inReact(source: string, modules: Modules): Promise<string> {
  const { code } = transformSync(source, { loader: 'tsx', jsx: 'automatic' })
  const exports = evaluate<Record<string, react.FC>>(code, {
    ...modules,
    react,
    'react/jsx-runtime': jsxRuntime,
  })
  return renderReact(react.createElement(Object.values(exports)[0] as react.FC, props as object))
}

test.each([
  ['the inbox in Vue', inVue, printedWith('guides/pages.md', '<script setup>')],
  ['the inbox in Svelte', inSvelte, printedWith('guides/pages.md', '$effect(')],
  ['the tasks in React', inReact, printedCode('guides/pages.md', 'tasks.tsx')],
  ['the job list in Vue', inVue, recipeFile('live-state/JobList.vue')],
  ['the job list in Svelte', inSvelte, recipeFile('live-state/JobList.svelte')],
  ['the job list in React', inReact, printedCode('guides/live-state.md', 'job-list.tsx')],
])('rendering %s starts nothing', async (_, render, source) => {
  const start = vi.fn(() => () => {})
  const initial = { job: { title: 'Build', percent: 0 } }
  const html = await render(source, {
    'resumable-bus/client': { watchBus: start },
    './job-store.ts': { createJobStore: () => ({ subscribe: start, getSnapshot: () => initial }) },
    './jobs.ts': { jobs: { initial } },
  })
  expect(html).toContain('<p')
  expect(start).not.toHaveBeenCalled()
})
