/** Global setup: builds the package if `dist` is out of date, and packs it once for all test files. */

import { execFileSync } from 'node:child_process'
import { mkdtempSync, readdirSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { TestProject } from 'vitest/node'

export interface PackedFile {
  readonly path: string
  readonly size: number
}

declare module 'vitest' {
  interface ProvidedContext {
    packed: { readonly tarball: string; readonly files: readonly PackedFile[] }
  }
}

export default function setup(project: TestProject): () => void {
  const { root } = project.config
  const npm = (...args: string[]) => execFileSync('npm', args, { cwd: root, encoding: 'utf8', stdio: 'pipe' })
  if (isBuildStale(root)) npm('run', 'build')

  const directory = mkdtempSync(join(tmpdir(), 'resumable-bus-pack-'))
  const report = npm('pack', '--json', '--ignore-scripts', '--pack-destination', directory)
  const [{ filename, files }] = JSON.parse(report) as [{ filename: string; files: PackedFile[] }]
  project.provide('packed', { tarball: join(directory, filename), files })
  return () => rmSync(directory, { recursive: true, force: true })
}

function isBuildStale(root: string): boolean {
  const changedAt = (path: string) => statSync(join(root, path), { throwIfNoEntry: false })?.mtimeMs ?? 0
  // Folders count too: removing a file changes only its folder.
  const sources = ['src', ...readdirSync(join(root, 'src'), { recursive: true }).map((path) => `src/${path}`)]
  const inputs = [
    ...sources,
    'scripts/build.mjs',
    'scripts/entries.json',
    'tsup.config.ts',
    'tsconfig.json',
    'tsconfig.build.json',
    'package-lock.json',
  ]
  // Declarations are written last, and the examples' quick build omits them.
  return changedAt('dist/node.d.cts') < Math.max(...inputs.map(changedAt))
}
