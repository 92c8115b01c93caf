/**
 * Changes the source in small ways, one at a time, and runs the tests that matter. A change that no test notices is
 * printed: either nothing depends on that code, or a test is missing.
 *
 *     node test/mutants.mjs [--count 300] [--seed 1] [--in core] [--only <file with lines of an earlier report>]
 *
 * The same seed takes the same sample of the same source. Nothing on the disk is changed. Tests run in a process of their
 * own, which is started again where a change made it hang.
 */
import { fork } from 'node:child_process'
import { readdirSync, readFileSync } from 'node:fs'
import { dirname, join, relative } from 'node:path'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import ts from 'typescript'

const ROOT = dirname(dirname(fileURLToPath(import.meta.url)))

/** Where the tests are for each part of the source. The first part that a path begins with counts. */
const TESTS = {
  'src/core/snapshot.ts': ['test/web/snapshot.clock', 'test/state/projection'],
  'src/core/': ['test/core/', 'test/conformance/event-bus', 'test/conformance/memory-log'],
  'src/stream/byte-pump.ts': ['test/stream/byte-pump', 'test/web/', 'test/node/'],
  'src/util/after-turn.ts': ['test/fetch/bounds', 'test/web/body'],
  'src/core/bus-hooks.ts': ['test/core/registry', 'test/web/options', 'test/web/snapshot.clock'],
  'src/stream/': ['test/stream/', 'test/web/', 'test/node/'],
  'src/protocol/': ['test/core/', 'test/sse/', 'test/last-event-id/'],
  'src/util/': ['test/util/', 'test/core/', 'test/conformance/event-bus', 'test/sse/'],
  'src/sse/': ['test/sse/', 'test/web/frames', 'test/web/encoding'],
  'src/last-event-id/': ['test/last-event-id/', 'test/web/cursors'],
}
const FOLDERS = ['core', 'protocol', 'stream', 'util', 'sse', 'last-event-id']

/** Tests that look at memory: too slow for this, and no change shows there alone. */
const LEFT_OUT = /garbage/

/** A change that makes the tests compute for so many times as long, and 10 s more, has made a loop endless. */
const ENDLESS = 3

const OPERATORS = {
  '<': ['<='],
  '<=': ['<'],
  '>': ['>='],
  '>=': ['>'],
  '===': ['!=='],
  '!==': ['==='],
  '&&': ['||'],
  '||': ['&&'],
  '??': ['&&'],
  '+': ['-'],
  '-': ['+'],
  '*': ['/'],
  '%': ['*'],
  '+=': ['-='],
  '-=': ['+='],
  '??=': ['='],
  '++': ['--'],
  '--': ['++'],
}

/** All changes to one file: `{ file, start, end, text }`, where `text` takes the place of what stands there. */
function mutantsOf(file) {
  const source = readFileSync(join(ROOT, file), 'utf8')
  const tree = ts.createSourceFile(file, source, ts.ScriptTarget.ES2022, true)
  const mutants = []
  const replace = (node, text) => mutants.push({ file, start: node.getStart(tree), end: node.end, text })
  const force = (condition) => {
    replace(condition, 'true')
    replace(condition, 'false')
  }
  const visit = (node) => {
    if (ts.isTypeNode(node) || ts.isImportDeclaration(node) || ts.isInterfaceDeclaration(node)) return
    if (ts.isBinaryExpression(node)) {
      for (const text of OPERATORS[node.operatorToken.getText(tree)] ?? []) replace(node.operatorToken, text)
    } else if (ts.isPrefixUnaryExpression(node) || ts.isPostfixUnaryExpression(node)) {
      const { start, end, operand } = { start: node.getStart(tree), end: node.end, operand: node.operand }
      const operator = ts.tokenToString(node.operator)
      if (operator === '!') replace(node, operand.getText(tree))
      for (const text of operator === '!' ? [] : (OPERATORS[operator] ?? [])) {
        const at = ts.isPrefixUnaryExpression(node) ? start : end - operator.length
        mutants.push({ file, start: at, end: at + operator.length, text })
      }
    } else if (ts.isNumericLiteral(node)) replace(node, `(${node.getText(tree)} + 1)`)
    else if (node.kind === ts.SyntaxKind.TrueKeyword) replace(node, 'false')
    else if (node.kind === ts.SyntaxKind.FalseKeyword) replace(node, 'true')
    else if (ts.isIfStatement(node)) force(node.expression)
    else if (ts.isConditionalExpression(node)) force(node.condition)
    else if (ts.isWhileStatement(node)) replace(node.expression, 'false')
    else if (ts.isExpressionStatement(node) && !/^super\b/.test(node.getText(tree))) replace(node, ';')
    else if (ts.isReturnStatement(node) && node.expression) replace(node.expression, 'undefined')
    else if (node.questionDotToken)
      replace(node.questionDotToken, ts.isPropertyAccessExpression(node) ? '.' : '')
    ts.forEachChild(node, visit)
  }
  visit(tree)
  // `a?.[0]` and `a?.()` lose the question mark alone, and a return of nothing is no change.
  return mutants.filter(({ start, end, text }) => source.slice(start, end) !== text)
}

/** A generator of random numbers that the seed determines (mulberry32). */
function randomFrom(seed) {
  let state = seed
  return () => {
    state = (state + 0x6d2b79f5) | 0
    let t = Math.imul(state ^ (state >>> 15), 1 | state)
    t = (t + Math.imul(t ^ (t >>> 7), 61 | t)) ^ t
    return ((t ^ (t >>> 14)) >>> 0) / 2 ** 32
  }
}

function sample(values, count, seed) {
  const random = randomFrom(seed)
  const rest = [...values]
  return Array.from({ length: Math.min(count, rest.length) }, () =>
    rest.splice(Math.floor(random() * rest.length), 1).at(0),
  )
}

/** `src/core/hub.ts:12:3  a < b  →  a <= b`: where it is, and the line with the change in braces. */
function describe({ file, start, end, text }) {
  const source = readFileSync(join(ROOT, file), 'utf8')
  const before = source.slice(0, start)
  const line = before.split('\n').length
  const column = start - before.lastIndexOf('\n')
  const lineStart = before.lastIndexOf('\n') + 1
  const lineEnd = source.indexOf('\n', end)
  const old = source.slice(start, end).replace(/\s+/g, ' ')
  const shown = `${source.slice(lineStart, start)}{ ${old} → ${text} }${source.slice(end, lineEnd)}`
  return `${file}:${line}:${column}  ${shown.trim()}`
}

const testsOf = ({ file }) => Object.entries(TESTS).find(([start]) => file.startsWith(start))[1]

/** The process that runs the tests; another one where the last one hangs. */
class Runner {
  #child

  /** The name of a test that fails with this change, or undefined. */
  async run(mutant) {
    this.#child ??= fork(fileURLToPath(import.meta.url), ['--run-tests'], {
      cwd: ROOT,
      stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
    })
    const child = this.#child
    return new Promise((resolve, reject) => {
      const settle = (failed) => {
        child.removeAllListeners()
        resolve(failed)
      }
      child.once('message', ({ failed, error }) => (error ? reject(new Error(error)) : settle(failed)))
      child.once('exit', () => {
        this.#child = undefined
        settle('an endless loop')
      })
      child.send({ mutant, tests: testsOf(mutant) })
    })
  }

  stop() {
    this.#child?.kill('SIGKILL')
    this.#child = undefined
  }
}

/** In the child: runs the tests for each change that it is sent, the quick ones first. */
async function runTests() {
  const { createVitest } = await import('vitest/node')
  let current
  const mutate = {
    name: 'mutate',
    enforce: 'pre',
    transform(code, id) {
      if (current === undefined || id !== join(ROOT, current.file)) return undefined
      return code.slice(0, current.start) + current.text + code.slice(current.end)
    },
  }
  /** Test files that were run through since it was emptied. What a run returns has those of earlier runs, too. */
  const ended = []
  const durations = new Map()
  class QuickFirst {
    sort(specifications) {
      const duration = ({ moduleId }) => durations.get(moduleId) ?? 0
      return specifications.sort((a, b) => duration(a) - duration(b))
    }
    shard(specifications) {
      return specifications
    }
  }
  const vitest = await createVitest(
    'test',
    {
      watch: false,
      // The projects of the usual configuration would not have the plugin below.
      config: false,
      root: ROOT,
      include: ['test/**/*.test.ts'],
      // One worker that keeps its modules: a new one for each file takes longer than most tests.
      pool: 'threads',
      isolate: false,
      maxWorkers: 1,
      bail: 1,
      reporters: [{ onTestModuleEnd: (module) => ended.push(module) }],
      sequence: { sequencer: QuickFirst },
    },
    { plugins: [mutate] },
  )
  const failureIn = async (tests) => {
    const found = await vitest.globTestSpecifications(tests)
    ended.length = 0
    const { unhandledErrors } = await vitest.runTestSpecifications(
      found.filter(({ moduleId }) => !LEFT_OUT.test(moduleId)),
    )
    for (const module of ended) {
      if (current === undefined) durations.set(module.moduleId, module.diagnostic().duration)
      if (module.ok()) continue
      const [test] = module.children.allTests('failed')
      return `${relative(ROOT, module.moduleId)}: ${test?.fullName ?? 'does not load'}`
    }
    return unhandledErrors.length > 0 ? 'an unhandled error' : undefined
  }
  /** Computing time of the tests without a change, by their names. */
  const usual = new Map()
  const computed = () => process.cpuUsage().user / 1000
  process.on('message', async ({ mutant, tests }) => {
    try {
      // Whatever of the last run was still on its way may have fetched that change once more.
      if (current) vitest.invalidateFile(join(ROOT, current.file))
      const key = tests.join()
      if (!usual.has(key)) {
        const before = computed()
        current = undefined
        const failed = await failureIn(tests)
        if (failed !== undefined) throw new Error(`fails without a change: ${failed}`)
        usual.set(key, computed() - before)
      }
      current = mutant
      const limit = computed() + usual.get(key) * ENDLESS + 10_000
      const watch = setInterval(() => computed() > limit && process.exit(1), 1000)
      vitest.invalidateFile(join(ROOT, mutant.file))
      const failed = await failureIn(tests)
      clearInterval(watch)
      process.send({ failed })
    } catch (error) {
      process.send({ error: error.stack })
    }
  })
}

async function main() {
  const { values } = parseArgs({
    options: {
      count: { type: 'string', default: '300' },
      seed: { type: 'string', default: '1' },
      in: { type: 'string', multiple: true },
      only: { type: 'string' },
    },
  })
  const folders = values.in ?? FOLDERS
  const files = folders.flatMap((folder) =>
    readdirSync(join(ROOT, 'src', folder))
      .filter((name) => name.endsWith('.ts'))
      .map((name) => `src/${folder}/${name}`),
  )
  const all = files.flatMap(mutantsOf)
  const wanted =
    values.only &&
    new Set(
      readFileSync(values.only, 'utf8')
        .split('\n')
        .map((line) => line.trim()),
    )
  const mutants = wanted
    ? all.filter((mutant) => wanted.has(describe(mutant)))
    : sample(all, Number(values.count), Number(values.seed))
  // Side by side where they share their tests.
  mutants.sort((a, b) => a.file.localeCompare(b.file))
  const runner = new Runner()
  const survivors = []
  for (const [index, mutant] of mutants.entries()) {
    const failed = await runner.run(mutant)
    if (process.stderr.isTTY || process.env.MUTANT_LOG) {
      console.error(
        `${index + 1}/${mutants.length} ${describe(mutant)} ${failed ? `caught by ${failed}` : 'SURVIVED'}`,
      )
    }
    if (failed === undefined) survivors.push(mutant)
  }
  runner.stop()
  for (const mutant of survivors) console.log(describe(mutant))
  console.log(`${mutants.length} of ${all.length} changes tried, ${survivors.length} not noticed`)
}

if (process.argv.includes('--run-tests')) await runTests()
else await main()
