import { spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { expect, inject, test } from 'vitest'

test('the installed tarball passes the smoke test', () => {
  const args = [join(import.meta.dirname, '../smoke/run.mjs'), inject('packed').tarball]
  const { status, stdout, stderr } = spawnSync(process.execPath, args, { encoding: 'utf8' })
  expect(status, stdout + stderr).toBe(0)
})
