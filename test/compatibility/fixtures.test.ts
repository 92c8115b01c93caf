import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { cp } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import written from './fixtures/e173b88/written.json'
import { FIXTURES, fixturesOf, RELEASES, readFixture } from './fixtures.ts'

async function newFixture() {
  const root = mkdtempSync(join(tmpdir(), 'resumable-bus-fixtures-'))
  onTestFinished(() => rmSync(root, { recursive: true }))
  // On Windows, `cpSync` crashes on a non-ASCII path.
  await cp(join(FIXTURES, 'e173b88'), join(root, 'next'), { recursive: true })
  return { root, pathOf: (file: string) => join(root, 'next', file), read: () => readFixture(root, 'next') }
}

test('the release that was pinned last has its archive', () => {
  const times = fixturesOf('redis').map(({ folder, stored }) => ({
    folder,
    at: stored.history?.writtenAt ?? 0,
  }))
  expect(RELEASES).toContain(times.sort((a, b) => b.at - a.at)[0]?.folder)
})

test('an empty folder is refused', async () => {
  const { root } = await newFixture()
  mkdirSync(join(root, 'empty'))
  expect(() => readFixture(root, 'empty')).toThrow('fixtures/empty lacks written.json')
})

test('a folder without the data of a backend is refused', async () => {
  const { pathOf, read } = await newFixture()
  rmSync(pathOf('bus.dump'))
  expect(read).toThrow('lacks bus.dump')
})

test('a misnamed archive is refused', async () => {
  const { pathOf, read } = await newFixture()
  writeFileSync(pathOf('package.tgz'), '')
  expect(read).toThrow('has the unknown file package.tgz')
})

test.each([
  ['lacks postgres.open', { postgres: undefined }],
  ['lacks redis.keyed', { redis: { ...written.redis, keyed: undefined } }],
  ['has the unknown section untested', { redis: { ...written.redis, untested: {} } }],
])('a written.json that %s is refused', async (fault, change) => {
  const { pathOf, read } = await newFixture()
  writeFileSync(pathOf('written.json'), JSON.stringify({ ...written, ...change }))
  expect(read).toThrow(fault)
})
