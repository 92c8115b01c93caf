/*
 * Installs a tarball into an empty project and runs `checks.mjs` there. Needs only Node.js and npm.
 *
 *   node test/smoke/run.mjs resumable-bus-0.1.0.tgz
 */
import { execSync, spawnSync } from 'node:child_process'
import { copyFileSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { cp } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

if (process.argv.length !== 3) {
  console.error('usage: node test/smoke/run.mjs TARBALL')
  process.exit(2)
}

// The space tests the quoting of the agent's path.
const project = mkdtempSync(join(tmpdir(), 'resumable-bus smoke-'))
const options = { cwd: project, stdio: 'inherit', timeout: 100_000 }
try {
  // On Windows, `cpSync` crashes on a non-ASCII path.
  await cp(import.meta.dirname, project, { recursive: true })
  copyFileSync(process.argv[2], join(project, 'package.tgz'))
  writeFileSync(join(project, 'package.json'), '{ "private": true }')
  // On Windows, npm is a batch file and needs a shell. `--legacy-peer-deps` keeps it from looking up the optional peers.
  execSync('npm install --offline --legacy-peer-deps --no-audit --no-fund ./package.tgz ./agent', options)
  const { status, error } = spawnSync(process.execPath, ['checks.mjs'], options)
  if (error) throw error
  process.exitCode = status ?? 1
} finally {
  // Windows locks the working directory of a process until it has exited.
  rmSync(project, { recursive: true, force: true, maxRetries: 10 })
}
