import { describe, expect, test } from 'vitest'
import { cyclesOf, layerOf, readSources, unitOf } from './support/source.ts'

const FOUNDATION = ['util', 'protocol', 'core']

/** The other layers that each folder of `src` may import, types included. Changing this changes the shape of the package. */
const LAYERS: Record<string, string[]> = {
  util: [],
  protocol: [],
  core: ['util', 'protocol'],
  'bus-internals': FOUNDATION,
  wire: FOUNDATION,
  client: FOUNDATION,
  extensions: [...FOUNDATION, 'bus-internals', 'wire', 'client'],
  server: [...FOUNDATION, 'bus-internals', 'wire', 'extensions'],
  backends: [...FOUNDATION, 'bus-internals', 'extensions'],
  integrations: [...FOUNDATION, 'bus-internals', 'wire', 'client', 'server'],
  testing: [...FOUNDATION, 'client', 'extensions', 'server'],
  root: [...FOUNDATION, 'extensions'],
}

/** Within a layer, the parts are independent except for these. */
const SIBLINGS: Record<string, string[]> = {
  state: ['snapshot'],
  web: ['stream'],
  session: ['stream'],
  node: ['stream', 'web'],
  redis: ['log'],
  postgres: ['log'],
}

/** Packages that the build puts into the package itself, with their notice. */
const BUNDLED = [
  'client/frames/block-parser.ts imports eventsource-parser',
  'integrations/fetch/digest.ts imports @noble/hashes/sha2.js',
  'integrations/fetch/digest.ts imports @noble/hashes/utils.js',
]

const files = readSources()
const outsideNode = files.filter((file) => !['node', 'redis', 'sqlite'].includes(file.unit))

describe('the source', () => {
  test('is there', () => {
    expect(new Set(files.map((file) => layerOf(file.path)))).toEqual(new Set(Object.keys(LAYERS)))
  })

  test('imports downwards only', () => {
    const upward = files.flatMap((file) => {
      const layer = layerOf(file.path)
      const units = [file.unit, ...(SIBLINGS[file.unit] ?? [])]
      const isAllowed = (path: string) =>
        LAYERS[layer]?.includes(layerOf(path)) || units.includes(unitOf(path))
      return file.imports
        .filter((one) => one.local && !isAllowed(one.target))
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

  test('has no import cycle, types included', () => {
    expect(cyclesOf(files)).toEqual([])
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
      'server/session/registry.ts',
      'testing/check-consumer.ts',
      'testing/check-endpoint.ts',
      'util/ignored-start.ts',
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
