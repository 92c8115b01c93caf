import { get } from 'node:http'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { startServing } from './demo.ts'

const PATHS = [
  '//',
  '///',
  '//:',
  '//[',
  '/\\',
  '/%',
  '/%00',
  '/api/%',
  '*',
  '/__proto__',
  '/constructor',
  '/dist/../../package.json',
]

function statusOf(url: string, path: string): Promise<number | undefined> {
  return new Promise((resolve, reject) => {
    get(url, { path }, (res) => resolve(res.resume().statusCode)).on('error', reject)
  })
}

async function expectToRefuseOddUrls(example: string): Promise<void> {
  const start = join(import.meta.dirname, '../../examples', example, 'start.mjs')
  const { url, stop } = await startServing(process.execPath, [start], {
    PORT: '0',
    HISTORY: ':memory:',
    REDIS_URL: '',
  })
  onTestFinished(async () => void (await stop()))
  for (const path of PATHS) expect([400, 404], path).toContain(await statusOf(url, path))
  expect(await statusOf(url, '/')).toBe(200)
}

test.each(['live', 'chat', 'acp-bridge', 'board'])(
  'the %s example refuses odd URLs and keeps serving',
  expectToRefuseOddUrls,
)
