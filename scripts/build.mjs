/**
 * Builds `dist`: runs tsup, then edits its output.
 *
 *   node scripts/build.mjs [--esm-only] [--silent]
 *
 * `--esm-only` leaves out CommonJS and the declarations, which take four fifths of the time. The demos need neither.
 */
import {
  appendFileSync,
  copyFileSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { pathToFileURL } from 'node:url'
import { parseArgs } from 'node:util'
import { build } from 'tsup'

const { values: flags } = parseArgs({
  options: { 'esm-only': { type: 'boolean' }, silent: { type: 'boolean' } },
})
/** @type {Record<string, string>} The source file of each entry point. */
const entries = JSON.parse(readFileSync('scripts/entries.json', 'utf8'))
const names = Object.keys(entries)

if (flags['esm-only']) {
  await build({ format: 'esm', silent: flags.silent })
} else {
  await build({ ...prepareDeclarations(), silent: flags.silent })
  assignCommonJsExports()
  await shareDeclarations()
  importMainDeclarations()
}

/**
 * Re-exports the entries side by side, and returns the options that build the declarations from there. tsup starts a type checker for each
 * folder that has an entry, and one more where that folder has no `tsconfig.json`, which takes three times as long.
 *
 * @returns {import('tsup').Options}
 */
function prepareDeclarations() {
  const folder = '.declarations'
  const tsconfig = `${folder}/tsconfig.json`
  mkdirSync(folder, { recursive: true })
  writeFileSync(tsconfig, JSON.stringify({ extends: '../tsconfig.json', include: ['../src/**/*.d.ts'] }))
  for (const name of names) writeFileSync(`${folder}/${name}.ts`, `export * from '../${entries[name]}'\n`)
  return {
    tsconfig,
    dts: {
      entry: Object.fromEntries(names.map((name) => [name, `${folder}/${name}.ts`])),
      // A program without Node.js types and without the newest lib must still read our declarations.
      banner: '/// <reference lib="esnext.disposable" />',
    },
  }
}

/** Rollup re-exports from a chunk with getters, which `jest.mock` skips. tsup does not pass on its `externalLiveBindings` option. */
function assignCommonJsExports() {
  const getter =
    /^Object\.defineProperty\(exports, "(\w+)", \{\s+enumerable: true,\s+get: function \(\) \{ return (\S+); \}\s+\}\);$/gm
  for (const name of names) {
    const path = `dist/${name}.cjs`
    writeFileSync(path, readFileSync(path, 'utf8').replace(getter, 'exports.$1 = $2;'))
  }
}

/**
 * Replaces the ES module declarations with re-exports of the CommonJS ones. A class with private members would otherwise be another type in
 * each format. The other direction does not compile under `module: node16`.
 */
async function shareDeclarations() {
  for (const file of readdirSync('dist')) if (file.endsWith('.d.ts')) rmSync(`dist/${file}`)
  // fast-check declares its classes once per format, so this entry must import them in the user's.
  copyFileSync('dist/testing.d.cts', 'dist/testing.d.ts')
  for (const name of names.filter((name) => name !== 'testing')) {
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
function importMainDeclarations() {
  // The main entry needs the type `AbortSignal`, which a program that uses only `sse` or `last-event-id` may lack.
  for (const name of names.filter((name) => !['index', 'sse', 'last-event-id'].includes(name))) {
    appendFileSync(`dist/${name}.d.ts`, "import './index.js'\n")
    appendFileSync(`dist/${name}.d.cts`, "import './index.cjs'\n")
  }
}
