/** `./testing` from the packed package, under each test runner. */

import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { beforeAll, expect, test } from 'vitest'
import { link, ROOT, usePackedProject } from '../package/support/project.ts'
import { describeOnNode24, execute } from './support.ts'

const IMPORTS = Object.entries({
  assert: 'node:assert',
  fc: 'fast-check',
  '{ EventBus }': 'resumable-bus',
  '{ connectBus }': 'resumable-bus/client',
  '{ sseResponse }': 'resumable-bus/web',
  '{ checkBus, checkConsumer, checkEndpoint }': 'resumable-bus/testing',
})
const ESM = IMPORTS.map(([names, from]) => `import ${names} from '${from}'`).join('\n')
const CJS = IMPORTS.map(([names, from]) => `const ${names} = require('${from}')`).join('\n')

const SUITE = `
const parameters = { seed: 1, numRuns: 20, timeout: 10_000 }
test('bus', () => checkBus((options) => new EventBus(options), parameters))
test('endpoint', () => checkEndpoint((bus) => (request) => sseResponse(bus, request), parameters))
test('consumer', () => checkConsumer({
  events: fc.array(fc.record({ type: fc.constant('row'), data: fc.record({ n: fc.nat() }) })),
  async consume(fetch) {
    const rows = []
    for await (const frame of connectBus('http://localhost/', { fetch })) if (frame.id) rows.push(frame.data)
    return rows
  },
  expected: (events) => events.map(({ data }) => data),
}, parameters))
test('bug', () => assert.rejects(
  checkEndpoint((bus) => (request) => sseResponse(bus, new Request(request.url)), parameters), { code: 'silent_gap' }))
test('hang', () => assert.rejects(checkEndpoint(() => () => new Promise(() => {}), { timeout: 50 }), { code: 'hung' }))
`

describeOnNode24('the testing kit', () => {
  const project = usePackedProject()
  beforeAll(() => link(project(), 'fast-check'))

  const vitest = [
    join(ROOT, 'node_modules/vitest/vitest.mjs'),
    'run',
    '--globals',
    '--testTimeout=60000',
    '--reporter=json',
  ]
  const jest = [join(import.meta.dirname, 'node_modules/jest/bin/jest.js'), '--testTimeout=60000', '--json']
  test.each([
    ['vitest.test.mjs', ESM, vitest],
    ['jest.test.cjs', CJS, jest],
    ['node.test.mjs', `import { test } from 'node:test'\n${ESM}`, ['--test', '--test-reporter=tap']],
  ])('runs as %s, and lets the process exit', async (file, imports, command) => {
    await writeFile(join(project().directory, file), imports + SUITE)
    expect(await execute(project().directory, 'node', ...command, file)).toMatch(
      /"numPassedTests":5,|# pass 5\n/,
    )
  })
})
