/* Windows cannot delete an open file, and libsql closes one only when its statements are collected. So there, folders last until the run ends. */

import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

const IS_WINDOWS = process.platform === 'win32'

/** Vitest's global setup. Its teardown would run before the workers have exited. */
export function setup(): void {
  if (!IS_WINDOWS) return
  const folder = mkdtempSync(join(tmpdir(), 'bus-tests-'))
  process.env.TEMP = folder
  process.once('exit', () => rmSync(folder, { recursive: true, force: true, maxRetries: 10 }))
}

/** Removes a temporary folder that holds a database. */
export function removeDatabaseFolder(folder: string): void {
  if (!IS_WINDOWS) rmSync(folder, { recursive: true, force: true })
}
