/** The program that stands for users' code, in both module formats. */

import { cp, readdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { link, type Project, ROOT } from './project.ts'

const SOURCE = join(ROOT, 'test/package/consumer')

export const FORMATS = [
  { format: 'esm', type: 'module', resolution: 'node16' },
  { format: 'cjs', type: 'commonjs', resolution: 'node10' },
] as const

export const linkPeers = (project: Project): Promise<void> =>
  link(project, '@types/node', '@types/pg', '@types/ws', 'fast-check-4', 'libsql', 'pg', 'redis', 'ws')

/** Copies the program into the project, as a package of this `type`. */
export async function copyConsumer(project: Project, type: string) {
  const directory = join(project.directory, `consumer-${type}`)
  await cp(SOURCE, directory, { recursive: true })
  await writeFile(join(directory, 'package.json'), JSON.stringify({ type }))
  return { directory, files: (await readdir(SOURCE)).map((name) => join(directory, name)) }
}
