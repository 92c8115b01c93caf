import { mkdtemp, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { build as buildWithEsbuild } from 'esbuild'
import { build as buildWithRolldown } from 'rolldown'
import webpack from 'webpack'

/** Bundles a module of the project in `directory` for production, and returns the minified ES module. */
export type Bundler = (source: string, directory: string) => Promise<string>

async function writeEntry(source: string, directory: string): Promise<string> {
  const entry = join(await mkdtemp(join(directory, 'bundle-')), 'entry.mjs')
  await writeFile(entry, source)
  return entry
}

export const BUNDLERS = {
  async esbuild(source, directory) {
    const { outputFiles } = await buildWithEsbuild({
      stdin: { contents: source, resolveDir: directory },
      bundle: true,
      minify: true,
      format: 'esm',
      platform: 'neutral',
      target: 'es2022',
      legalComments: 'none',
      write: false,
    })
    return outputFiles.map(({ text }) => text).join('')
  },

  async Rolldown(source, directory) {
    const input = await writeEntry(source, directory)
    const { output } = await buildWithRolldown({ input, write: false, output: { minify: true } })
    return output[0].code
  },

  async webpack(source, directory) {
    const entry = await writeEntry(source, directory)
    const path = `${entry}.out`
    const stats = await promisify<webpack.Configuration, webpack.Stats | undefined>(webpack)({
      mode: 'production',
      entry,
      output: { path, filename: 'bundle.mjs', module: true, library: { type: 'module' } },
    })
    if (stats?.hasErrors()) throw new Error(stats.toString())
    return readFile(join(path, 'bundle.mjs'), 'utf8')
  },
} satisfies Record<string, Bundler>
