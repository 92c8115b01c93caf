/** The programs that use every export of an earlier commit, in both module formats. */

import { cp, readdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { link, type Project, ROOT } from './project.ts'

const FOLDERS = {
  '5110485': 'consumer',
  e65251c: 'consumer-e65251c',
  d4b5b25: 'consumer-d4b5b25',
  '2ddedf8': 'consumer-2ddedf8',
  e173b88: 'consumer-e173b88',
  '795e5b6': 'consumer-795e5b6',
  '0a07283': 'consumer-0a07283',
  '8d01851': 'consumer-8d01851',
  '1925ab1': 'consumer-1925ab1',
}

export const FORMATS = [
  { format: 'esm', type: 'module', resolution: 'node16' },
  { format: 'cjs', type: 'commonjs', resolution: 'node10' },
] as const

export const linkPeers = (project: Project): Promise<void> =>
  link(project, '@types/node', '@types/pg', '@types/ws', 'fast-check', 'libsql', 'pg', 'redis', 'ws')

/** Copies the program of a commit into the project, as a package of this `type`. */
export async function copyConsumer(project: Project, commit: keyof typeof FOLDERS, type: string) {
  const source = join(ROOT, 'test/package', FOLDERS[commit])
  const directory = join(project.directory, `${commit}-${type}`)
  await cp(source, directory, { recursive: true })
  await writeFile(join(directory, 'package.json'), JSON.stringify({ type }))
  return { directory, files: (await readdir(source)).map((name) => join(directory, name)) }
}
