/**
 * No recipe loses events in a burst. `subscribe` is the only reader that can: by default it ends without an error once 256 events are
 * queued. `followBus`, the endpoints, sessions, projections and the router all catch up from the ring.
 */

import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import ts from 'typescript'
import { expect, test } from 'vitest'
import { ROOT } from './support/project.ts'
import { CODE, fencesOf, readPages } from './support/readme.ts'

/** Subscriptions that may keep the default, as `file: call`. Long calls are shortened to their first line. */
const EXCEPTIONS = [
  // These read one frame, or none.
  "src/extensions/registry/registry.ts: rooms.get('kitchen').subscribe()",
  'src/util/error-code.ts: bus.subscribe()',
  // It reads a bus that has ended, and a replay bypasses the queue.
  'src/testing/invariants.ts: bus.subscribe({ lastEventId: 0 })',
  // Its filter passes only ephemeral events, which are not queued.
  'examples/board/presence.mjs: bus.subscribe({',
  // It demonstrates the eviction.
  "docs/start/bus.md: bus.subscribe({ onEvicted: 'end' })",
]

/** Tells the `subscribe` of a bus from those of stores, observables and GraphQL clients. */
const BUS_OPTION =
  /^(lastEventId|epoch|from|filter|signal|label|warnings|maxQueued\w*|onEphemeral|onEvicted)$/

function mayBeEvicted({ expression, arguments: [options, ...others] }: ts.CallExpression): boolean {
  if (!ts.isPropertyAccessExpression(expression) || expression.name.text !== 'subscribe') return false
  if (options === undefined) return true
  if (others.length > 0 || !ts.isObjectLiteralExpression(options)) return false
  const isOfBus = options.properties.every(({ name }) => !name || BUS_OPTION.test(name.getText()))
  return isOfBus && !options.properties.some((option) => option.getText() === "onEvicted: 'resume'")
}

function evictableCallsOf(code: string): string[] {
  const calls: string[] = []
  const visit = (node: ts.Node) => {
    if (ts.isCallExpression(node) && mayBeEvicted(node)) calls.push(node.getText().replace(/\n.*/s, ''))
    ts.forEachChild(node, visit)
  }
  if (code.includes('.subscribe('))
    visit(ts.createSourceFile('recipe.tsx', code, ts.ScriptTarget.Latest, true))
  return calls
}

/** Leaves out the programs that a page links to, which are read with the other examples. */
const fencedCodeOf = (text: string) =>
  fencesOf('', text).flatMap((fence) => (fence.language in CODE && !fence.recipe ? fence.text : []))

/** The manual, the doc comments of the source, and the example programs. */
async function readRecipes(): Promise<[file: string, code: string[]][]> {
  const recipes = [...(await readPages())].map(([page, text]): [string, string[]] => [
    page,
    fencedCodeOf(text),
  ])
  for (const file of [...filesIn('src'), ...filesIn('examples')]) {
    const text = readFileSync(join(ROOT, file), 'utf8')
    recipes.push([file, file.startsWith('src/') ? fencedCodeOf(text.replace(/^ *\* ?/gm, '')) : [text]])
  }
  return recipes
}

/** Skips what an example has installed or built. */
function filesIn(folder: string): string[] {
  return readdirSync(join(ROOT, folder), { withFileTypes: true }).flatMap((entry) => {
    const path = `${folder}/${entry.name}`
    if (entry.name === 'node_modules' || entry.name.startsWith('.')) return []
    return entry.isDirectory() ? filesIn(path) : /\.(m?[jt]s|tsx|svelte|vue)$/.test(path) ? path : []
  })
}

test("every subscription in a recipe has onEvicted: 'resume', or a reason not to", async () => {
  const calls = (await readRecipes()).flatMap(([file, code]) =>
    code.flatMap(evictableCallsOf).map((call) => `${file}: ${call}`),
  )
  expect(calls.sort()).toEqual([...EXCEPTIONS].sort())
})

test.each([
  ['bus.subscribe()', true],
  ['rooms.get(name).subscribe({ ...checkpoint, signal })', true],
  ["bus.subscribe({ onEvicted: 'end' })", true],
  ["bus.subscribe({ filter, onEvicted: 'resume' })", false],
  ['store.subscribe(show)', false],
  ['observable.subscribe({ next: show })', false],
])('%s can be evicted: %s', (code, expected) => {
  expect(evictableCallsOf(code).length > 0).toBe(expected)
})
