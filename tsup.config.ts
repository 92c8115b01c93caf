import {
  appendFileSync,
  copyFileSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { pathToFileURL } from 'node:url'
import { defineConfig } from 'tsup'

const entry = {
  index: 'src/index.ts',
  sse: 'src/wire/sse/index.ts',
  'last-event-id': 'src/wire/last-event-id/index.ts',
  web: 'src/server/web/index.ts',
  node: 'src/server/node/index.ts',
  client: 'src/client/index.ts',
  session: 'src/server/session/index.ts',
  acp: 'src/integrations/acp/index.ts',
  log: 'src/backends/log/index.ts',
  redis: 'src/backends/redis/index.ts',
  postgres: 'src/backends/postgres/index.ts',
  sqlite: 'src/backends/sqlite/index.ts',
  mcp: 'src/integrations/mcp/index.ts',
  router: 'src/extensions/router/index.ts',
  fetch: 'src/integrations/fetch/index.ts',
  state: 'src/extensions/state/index.ts',
  testing: 'src/testing/index.ts',
}

/**
 * Modules that get a chunk of their own, by being built as entries whose files are then removed. esbuild cannot drop an unused
 * class that has a computed key, such as `[Symbol.dispose]`, but it drops an unused file.
 */
const ownChunks = {
  'own-chunk-bus': 'src/core/bus.ts',
  'own-chunk-event': 'src/core/event.ts',
  'own-chunk-errors': 'src/core/errors.ts',
  'own-chunk-queue': 'src/core/queue.ts',
  'own-chunk-random': 'src/util/random.ts',
  'own-chunk-registry': 'src/extensions/registry/registry.ts',
}

/**
 * The entries once more, side by side. tsup starts a type checker for each folder that has an entry, and one more where that
 * folder has no `tsconfig.json`: the declarations took 18 s instead of 6.
 */
const SIDE_BY_SIDE = '.declarations'
mkdirSync(SIDE_BY_SIDE, { recursive: true })
writeFileSync(
  `${SIDE_BY_SIDE}/tsconfig.json`,
  JSON.stringify({ extends: '../tsconfig.json', include: ['../src/**/*.d.ts'] }),
)
for (const [name, path] of Object.entries(entry)) {
  writeFileSync(`${SIDE_BY_SIDE}/${name}.ts`, `export * from '../${path}'\n`)
}

/**
 * Replaces the ES module declarations with re-exports of the CommonJS ones. A class with private members would otherwise be another type in
 * each format. The other direction does not compile under `module: node16`.
 */
async function shareDeclarations(): Promise<void> {
  for (const file of readdirSync('dist')) if (file.endsWith('.d.ts')) rmSync(`dist/${file}`)
  // fast-check declares its classes once per format, so this entry must import them in the user's.
  copyFileSync('dist/testing.d.cts', 'dist/testing.d.ts')
  for (const name of Object.keys(entry).filter((name) => name !== 'testing')) {
    // ESLint's import plugin does not follow `export *` into a `.d.cts` file.
    const values = Object.keys(await import(pathToFileURL(`dist/${name}.js`).href))
    const source = `'./${name}.cjs'`
    writeFileSync(
      `dist/${name}.d.ts`,
      `export * from ${source}\nexport { ${values.join(', ')} } from ${source}\n`,
    )
  }
}

/**
 * With `declaration: true`, TypeScript can name an inferred type such as `AnyEvents` only through an entry that the program has loaded.
 * Otherwise it reports TS2742.
 */
function importMainDeclarations(): void {
  // The main entry needs the type `AbortSignal`, which a program that uses only `sse` or `last-event-id` may lack.
  for (const name of Object.keys(entry).filter((name) => !['index', 'sse', 'last-event-id'].includes(name))) {
    appendFileSync(`dist/${name}.d.ts`, "import './index.js'\n")
    appendFileSync(`dist/${name}.d.cts`, "import './index.cjs'\n")
  }
}

/** Rollup re-exports from a chunk with getters, which `jest.mock` skips. tsup does not pass on its `externalLiveBindings` option. */
function assignCommonJsExports(): void {
  const getter =
    /^Object\.defineProperty\(exports, "(\w+)", \{\s+enumerable: true,\s+get: function \(\) \{ return (\S+); \}\s+\}\);$/gm
  for (const name of Object.keys(entry)) {
    const path = `dist/${name}.cjs`
    writeFileSync(path, readFileSync(path, 'utf8').replace(getter, 'exports.$1 = $2;'))
  }
}

async function finishEntries(): Promise<void> {
  if (process.exitCode) return
  // The demos build neither CommonJS nor declarations.
  if (existsSync('dist/index.cjs')) assignCommonJsExports()
  if (existsSync('dist/index.d.cts')) {
    await shareDeclarations()
    importMainDeclarations()
  }
}

// tsup calls `onSuccess` before it has written the declarations, and has no later hook.
process.once('beforeExit', finishEntries)

export default defineConfig({
  entry: { ...entry, ...ownChunks },
  format: ['esm', 'cjs'],
  target: 'es2022',
  platform: 'neutral',
  loader: { '.lua': 'text', '.sql': 'text' },
  external: [/^node:/],
  // The package asks for nothing to be installed: the one parser it stands on is in `client`, with its notice.
  noExternal: ['eventsource-parser'],
  // `node:http` is a name of its own; without the prefix other runtimes look for a package.
  removeNodeProtocol: false,
  // Shared modules stay shared in both formats, so that the JSON kept with an event is found by every entry.
  splitting: true,
  tsconfig: `${SIDE_BY_SIDE}/tsconfig.json`,
  dts: {
    entry: Object.fromEntries(Object.keys(entry).map((name) => [name, `${SIDE_BY_SIDE}/${name}.ts`])),
    // A program without node types and without the newest lib must still read our declarations.
    banner: '/// <reference lib="esnext.disposable" />',
  },
  clean: true,
  async onSuccess() {
    for (const name of Object.keys(ownChunks)) {
      // The demos build only one format.
      for (const extension of ['js', 'cjs']) rmSync(`dist/${name}.${extension}`, { force: true })
    }
  },
  // Rollup writes the CommonJS: without it, `??` and `?.` become calls of helpers with a closure each.
  treeshake: true,
})
