import { mkdtempSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test } from 'vitest'
import { createSqliteBus } from '../../../src/backends/sqlite/index.ts'
import { resumable, resumingFetch } from '../../../src/integrations/fetch/index.ts'
import { codeOf, scripted, textReader } from '../../support/fetch/answers.ts'
import { fetchWire } from '../../support/fetch/wire.ts'
import { TestDatabase } from '../../support/sqlite/database.ts'
import { removeDatabaseFolder } from '../../support/sqlite/folders.ts'

const URL = 'http://host/answer'
const POST = { method: 'POST', body: 'question' }

describe('drain', () => {
  test('settles at once where nothing is under way', async () => {
    const wrapped = resumable(() => new Response('done'))
    await wrapped.drain(Infinity)
    const { fetch } = fetchWire(wrapped)
    expect(await (await resumingFetch({ fetch })(URL, POST)).text()).toBe('done')
    await wrapped.drain(Infinity)
  })

  test('waits until an answer is written and read', async () => {
    const { calls, handler } = scripted()
    const wrapped = resumable(handler)
    const { fetch } = fetchWire(wrapped)
    const reader = textReader(await resumingFetch({ fetch })(URL, POST))
    const happened: string[] = []
    const drained = wrapped.drain(60_000).then(() => happened.push('drained'))
    calls[0]?.write('last words')
    calls[0]?.end()
    expect(await reader.next()).toBe('last words')
    happened.push('read')
    expect(await reader.next()).toBe(undefined)
    await drained
    expect(happened).toEqual(['read', 'drained'])
  })

  test('stops what is not complete in time, and says that to the reader', async () => {
    const { calls, handler } = scripted()
    const wrapped = resumable(handler)
    const { fetch } = fetchWire(wrapped)
    const reader = textReader(await resumingFetch({ fetch })(URL, POST))
    calls[0]?.write('half')
    expect(await reader.next()).toBe('half')
    await wrapped.drain(0)
    expect(calls[0]?.request.signal.aborted).toBe(true)
    expect(await codeOf(reader.next())).toBe('writer_lost')
  })

  test('refuses a time that is none', async () => {
    await expect(resumable(() => new Response()).drain(-1)).rejects.toThrow(RangeError)
  })
})

test('answers in a file are there after a restart, whole or with the reason why not', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'answers-'))
  const file = new TestDatabase(join(directory, 'answers.db'))
  onTestFinished(() => {
    file.close()
    removeDatabaseFolder(directory)
  })
  const { calls, handler } = scripted()
  const start = () => resumable(handler, { open: (key) => createSqliteBus({ ...file.source, key }) })
  let server = start()
  const { fetch } = fetchWire((request) => server(request))
  const client = resumingFetch({ fetch })
  const ask = (key: string) => client(URL, { ...POST, headers: { 'idempotency-key': key } })

  const whole = textReader(await ask('whole'))
  calls[0]?.write('all of it')
  calls[0]?.end()
  while ((await whole.next()) !== undefined);
  const half = textReader(await ask('half'))
  calls[1]?.write('half')
  expect(await half.next()).toBe('half')
  await server.drain(0)
  await half.cancel()

  server = start()
  expect(await (await ask('whole')).text()).toBe('all of it')
  const again = textReader(await ask('half'))
  expect(await again.next()).toBe('half')
  expect(await codeOf(again.next())).toBe('writer_lost')
  expect(calls).toHaveLength(2)
  await server.drain(0)
})
