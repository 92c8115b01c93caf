/** The programs that use every export of an earlier commit, in both module formats. */

import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import { cp, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { link, type Project, ROOT } from './project.ts'

const PARENT = join(ROOT, 'test/package')

interface Consumer {
  commit: string
  source: string
  files: string[]
  /** Its argument is the URL of a Redis server, not that of a PostgreSQL database. */
  usesRedis: boolean
}

function readConsumer(folder: string): Consumer {
  const source = join(PARENT, folder)
  const files = readdirSync(source)
  assert(files.includes('main.ts'), `test/package/${folder} lacks main.ts`)
  return {
    commit: folder === 'consumer' ? '5110485' : folder.replace('consumer-', ''),
    source,
    files,
    usesRedis: files.some((file) => readFileSync(join(source, file), 'utf8').includes("from 'redis'")),
  }
}

export const CONSUMERS = readdirSync(PARENT, { withFileTypes: true })
  .filter((entry) => entry.isDirectory() && entry.name.startsWith('consumer'))
  .map(({ name }) => readConsumer(name))

export const FORMATS = [
  { format: 'esm', type: 'module', resolution: 'node16' },
  { format: 'cjs', type: 'commonjs', resolution: 'node10' },
] as const

export const linkPeers = (project: Project): Promise<void> =>
  link(project, '@types/node', '@types/pg', '@types/ws', 'fast-check', 'libsql', 'pg', 'redis', 'ws')

/** Copies the program of a commit into the project, as a package of this `type`. */
export async function copyConsumer(project: Project, { commit, source, files }: Consumer, type: string) {
  const directory = join(project.directory, `${commit}-${type}`)
  await cp(source, directory, { recursive: true })
  await writeFile(join(directory, 'package.json'), JSON.stringify({ type }))
  return { directory, files: files.map((name) => join(directory, name)) }
}
