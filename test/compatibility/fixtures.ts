/** Finds the pinned releases by what their folders in `fixtures` contain. An incomplete folder throws, so that it cannot skip a test. */

import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import type sample from './fixtures/e173b88/written.json'

export const FIXTURES = join(import.meta.dirname, 'fixtures')
export const ARCHIVE = 'package.tar.gz'

const DATA_FILES = {
  sqlite: ['bus.sqlite', 'bus.sqlite-last'],
  redis: ['dump.rdb'],
  postgres: ['bus.dump'],
}
const OTHER_FILES = ['written.json', ARCHIVE, 'held.sqlite', 'held.sqlite-last']

type Backend = keyof typeof DATA_FILES
const BACKENDS = Object.keys(DATA_FILES) as Backend[]

/** Folders that pin a format of some backends. Every other folder pins a release, and has all backends. */
const FORMATS: Record<string, Backend[]> = {
  v1: ['sqlite', 'redis'],
  'postgres-v1': ['postgres'],
  'sqlite-shared-v1': ['sqlite'],
}

const BASIC_SECTIONS = ['open', 'ended', 'unowned', 'owned'] as const
/** In the order in which releases added them. */
const SECTIONS = [...BASIC_SECTIONS, 'history', 'keyed']

/** What `write.mjs` recorded for one backend. */
export type Stored = Pick<typeof sample.sqlite, (typeof BASIC_SECTIONS)[number]> &
  Partial<typeof sample.sqlite>

export function readFixture(root: string, folder: string) {
  const check = (isValid: boolean, fault: string) => assert(isValid, `fixtures/${folder} ${fault}`)
  const backends = FORMATS[folder] ?? BACKENDS
  const dataFiles = backends.flatMap((backend) => DATA_FILES[backend])
  const files = readdirSync(join(root, folder)).filter((file) => !file.startsWith('.'))
  for (const file of ['written.json', ...dataFiles]) check(files.includes(file), `lacks ${file}`)
  for (const file of files)
    check([...dataFiles, ...OTHER_FILES].includes(file), `has the unknown file ${file}`)

  const written: Partial<Record<Backend, Stored>> = JSON.parse(
    readFileSync(join(root, folder, 'written.json'), 'utf8'),
  )
  const sections = new Set([...BASIC_SECTIONS, ...Object.values(written).flatMap(Object.keys)])
  for (const section of sections) check(SECTIONS.includes(section), `has the unknown section ${section}`)
  for (const backend of backends) {
    for (const section of SECTIONS.slice(0, sections.size)) {
      check(Boolean(written[backend]?.[section as keyof Stored]), `lacks ${backend}.${section}`)
    }
  }
  return { folder, written, hasArchive: files.includes(ARCHIVE) }
}

const folders = readdirSync(FIXTURES, { withFileTypes: true })
  .filter((entry) => entry.isDirectory())
  .map(({ name }) => name)
const isOfHolds = (folder: string) => folder.startsWith('holds-')
const fixtures = folders.filter((folder) => !isOfHolds(folder)).map((folder) => readFixture(FIXTURES, folder))

/** The folders that `write-holds.mjs` wrote. See held-data.ts. */
export const HOLD_FIXTURES = folders.filter(isOfHolds)

export function fixturesOf(backend: Backend): { folder: string; stored: Stored }[] {
  return fixtures.flatMap(({ folder, written: { [backend]: stored } }) => (stored ? { folder, stored } : []))
}

/** The releases that run beside the current source. */
export const RELEASES = fixtures.filter(({ hasArchive }) => hasArchive).map(({ folder }) => folder)

assert(RELEASES.length > 0, `no folder in fixtures has a ${ARCHIVE}`)
