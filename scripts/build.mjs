/**
 * Builds `dist`: the JavaScript with tsup, and the declarations with tsc.
 *
 *   node scripts/build.mjs [--esm-only] [--silent]
 *
 * `--esm-only` leaves out CommonJS and the declarations, which the demos do not need.
 */
import { execFileSync } from 'node:child_process'
import { cpSync, globSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { resolve } from 'node:path'
import { build } from 'tsup'
import entries from './entries.json' with { type: 'json' }

const silent = process.argv.includes('--silent')
const tsc = (args, stdio) =>
  execFileSync(process.execPath, ['node_modules/typescript/bin/tsc', ...args], { stdio })

if (process.argv.includes('--esm-only')) {
  await build({ format: 'esm', silent })
} else {
  await build({ silent })
  for (const name of Object.keys(entries)) assignExports(`dist/${name}.cjs`)
  emitDeclarations()
  for (const [name, source] of Object.entries(entries)) await declareEntry(name, source)
  removeUnreachableDeclarations()
}

/** Rollup re-exports from a chunk with getters, which `jest.mock` skips. tsup does not pass on its `externalLiveBindings` option. */
function assignExports(path) {
  const getter =
    /^Object\.defineProperty\(exports, "(\w+)", \{\s+enumerable: true,\s+get: function \(\) \{ return (\S+); \}\s+\}\);$/gm
  writeFileSync(path, readFileSync(path, 'utf8').replace(getter, 'exports.$1 = $2;'))
}

function emitDeclarations() {
  tsc(['--project', 'tsconfig.build.json'], 'inherit')
  // Both formats share them, or a class with private members would be two types. Under `node16`, only CommonJS can be shared.
  writeFileSync('dist/types/package.json', '{ "type": "commonjs" }\n')
  // fast-check declares its classes once per format, so this entry must import them in the user's.
  cpSync('dist/types/testing', 'dist/types/testing-esm', { recursive: true })
  writeFileSync('dist/types/testing-esm/package.json', '{ "type": "module" }\n')
}

async function declareEntry(name, source) {
  // ESLint's import plugin does not follow `export *` into a `.d.cts` file.
  const values = Object.keys(await import(`../dist/${name}.js`)).join(', ')
  const write = (file, target, extension) => {
    const lines = [
      '/// <reference lib="esnext.disposable" />',
      `export * from '${target}'`,
      `export { ${values} } from '${target}'`,
    ]
    // With `declaration: true`, TypeScript can name an inferred type such as `AnyEvents` only through an entry that the program has
    // loaded. But the main entry needs the type `AbortSignal`, which a program that uses only `sse` or `last-event-id` may lack.
    if (!['index', 'sse', 'last-event-id'].includes(name)) lines.push(`import './index.${extension}'`)
    // The same holds for `LogDiagnostic`, of which these have aliases.
    if (['redis', 'postgres'].includes(name)) lines.push(`import './log.${extension}'`)
    writeFileSync(`dist/${file}`, `${lines.join('\n')}\n`)
  }
  write(`${name}.d.cts`, source.replace(/^src(.*)ts$/, './types$1js'), 'cjs')
  write(`${name}.d.ts`, name === 'testing' ? './types/testing-esm/index.js' : `./${name}.cjs`, 'js')
}

function removeUnreachableDeclarations() {
  const listed = tsc(['--ignoreConfig', '--listFilesOnly', ...globSync('dist/*.d.{ts,cts}')])
  const reached = new Set(`${listed}`.split(/\r?\n/).map((path) => resolve(path)))
  for (const path of globSync('dist/types/**/*.d.ts')) if (!reached.has(resolve(path))) rmSync(path)
}
