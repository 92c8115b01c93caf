import { describe, expect, test } from 'vitest'
import { cyclesOf, readSources, unitOf } from './support/source.ts'

/** Shared by all entries. */
const FOUNDATION = ['util', 'protocol', 'stream', 'core', 'root']

/**
 * What each part of `src` may import beside itself, types included. An entry stands on what is below it only: a new row
 * here is a decision about the shape of the package, not a repair of this test.
 */
const MAY_IMPORT: Record<string, string[]> = {
  util: [],
  root: ['util', 'core', 'registry', 'follow', 'history'],
  protocol: [],
  stream: ['util'],
  core: ['util', 'protocol'],
  registry: ['util', 'core'],
  follow: ['util', 'protocol', 'core', 'last-event-id'],
  history: ['util', 'core'],
  snapshot: ['util', 'protocol', 'core'],
  sse: ['util', 'protocol', 'core'],
  'last-event-id': ['util', 'protocol'],
  web: [...FOUNDATION, 'snapshot', 'sse', 'last-event-id'],
  node: [...FOUNDATION, 'sse', 'last-event-id', 'web'],
  client: FOUNDATION,
  session: FOUNDATION,
  mcp: FOUNDATION,
  acp: [...FOUNDATION, 'last-event-id', 'session', 'web', 'client'],
  log: [...FOUNDATION, 'snapshot'],
  redis: [...FOUNDATION, 'log'],
  postgres: [...FOUNDATION, 'log'],
  sqlite: [...FOUNDATION, 'snapshot'],
  router: FOUNDATION,
  fetch: [...FOUNDATION, 'client'],
  testing: [...FOUNDATION, 'history', 'client', 'web'],
  state: [...FOUNDATION, 'snapshot', 'client'],
}

/** Packages that the build puts into the package itself, with their notice. */
const BUNDLED = [
  'client/block-parser.ts imports eventsource-parser',
  'fetch/digest.ts imports @noble/hashes/sha2.js',
  'fetch/digest.ts imports @noble/hashes/utils.js',
]

const files = readSources()
const outsideNode = files.filter((file) => !['node', 'redis', 'sqlite'].includes(file.unit))

describe('the source', () => {
  test('is there', () => {
    expect(new Set(files.map((file) => file.unit))).toEqual(new Set(Object.keys(MAY_IMPORT)))
  })

  test('imports downwards only', () => {
    const upward = files.flatMap((file) => {
      const allowed = [file.unit, ...(MAY_IMPORT[file.unit] as string[])]
      return file.imports
        .filter((one) => one.local && !allowed.includes(unitOf(one.target)))
        .map((one) => `${file.path} imports ${one.typeOnly ? 'types of ' : ''}${one.target}`)
    })
    expect(upward).toEqual([])
  })

  test('takes only types from the core in the client', () => {
    const imports = files.filter((file) => file.unit === 'client').flatMap((file) => file.imports)
    expect(
      imports.filter((one) => one.local && !one.typeOnly && ['core', 'root'].includes(unitOf(one.target))),
    ).toEqual([])
  })

  test('has no cycle', () => {
    expect(cyclesOf(files, (one) => !one.typeOnly)).toEqual([])
  })

  test('imports no package but what is bundled, and fast-check in ./testing', () => {
    const packages = files.flatMap((file) =>
      file.imports
        .filter((one) => !one.local && !one.target.startsWith('node:'))
        .filter((one) => !(file.unit === 'testing' && one.target === 'fast-check'))
        // Node's own modules, loaded by a variable and only for a Node handler, so that the entry loads without them.
        .filter((one) => !(file.path === 'testing/node-server.ts' && one.target === 'id'))
        .map((one) => `${file.path} imports ${one.target}`),
    )
    expect(packages).toEqual(BUNDLED)
  })

  test('asks nothing of Node outside the entries for Node, Redis and SQLite', () => {
    const ofNode = [
      'Buffer',
      'process',
      'require',
      'global',
      '__dirname',
      '__filename',
      'setImmediate',
      'NodeJS',
    ]
    const asked = outsideNode.flatMap((file) => [
      ...file.imports
        .filter((one) => one.target.startsWith('node:'))
        .map((one) => `${file.path} imports ${one.target}`),
      ...ofNode.filter((name) => file.freeNames.has(name)).map((name) => `${file.path} uses ${name}`),
    ])
    expect(asked).toEqual([])
  })

  test('uses the console only to report what would otherwise fail silently', () => {
    expect(files.filter((file) => file.freeNames.has('console')).map((file) => file.path)).toEqual([
      'session/registry.ts',
      'util/misspelled-options.ts',
      'util/print-unhandled.ts',
    ])
  })

  test('tells no object of another entry by its class, which another bundle of the package would not share', () => {
    const told = files.flatMap((file) =>
      file.imports
        .filter((one) => one.local && unitOf(one.target) !== file.unit)
        .flatMap((one) => one.names.filter((name) => file.instanceOf.includes(name)))
        .map((name) => `${file.path}: instanceof ${name}`),
    )
    expect(told).toEqual([])
  })
})
