/** `npm run compare` plays the scenarios of docs/internals/comparison.md on loopback, and prints its tables. */
import { readFileSync } from 'node:fs'
import { describeMachine } from '../harness/report.mjs'
import { setUp } from '../harness/setup.mjs'
import { fail } from '../harness/tools.mjs'

const PEERS = ['better-sse', 'eventsource', 'socket.io', '@trpc/server', 'ai', 'resumable-stream']
const TIMEOUT_MS = 180_000

setUp()
setTimeout(() => fail('A scenario did not finish'), TIMEOUT_MS)
// They import what `setUp` builds and installs.
const comparisons = await Promise.all([import('./broadcasts.mjs'), import('./responses.mjs')])
const tables = await Promise.all(comparisons.map(play))
console.log([describeMachine(), PEERS.map(withVersion).join(', '), ...tables].join('\n\n'))
process.exit()

/** Plays every scenario with every library at once, since they mostly wait. */
async function play({ libraries, scenarios }) {
  const names = Object.keys(libraries)
  const rows = await Promise.all(
    Object.entries(scenarios).map(async ([title, scenario]) => [
      title,
      ...(await Promise.all(names.map((name) => scenario(name)))),
    ]),
  )
  const line = (cells) => `| ${cells.join(' | ')} |`
  return [line(['Scenario', ...names]), `|${'---|'.repeat(names.length + 1)}`, ...rows.map(line)].join('\n')
}

function withVersion(name) {
  const manifest = readFileSync(new URL(`../node_modules/${name}/package.json`, import.meta.url), 'utf8')
  return `${name} ${JSON.parse(manifest).version}`
}
