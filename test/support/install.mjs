/**
 * Installs the dependencies of a folder that has its own `package.json`, unless they are up to date.
 *
 *   node test/support/install.mjs [folder]    by default `test`
 */
import { execFileSync } from 'node:child_process'
import { statSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'

const folder = resolve(process.argv[2] ?? fileURLToPath(new URL('..', import.meta.url)))
const changedAt = (path) => statSync(join(folder, path), { throwIfNoEntry: false })?.mtimeMs ?? 0

// npm writes its copy of the lock file last, so an interrupted install is repeated.
const installedAt = changedAt('node_modules/.package-lock.json')
if (installedAt < Math.max(changedAt('package.json'), changedAt('package-lock.json'))) {
  execFileSync('npm', ['ci', '--prefix', folder, '--ignore-scripts', '--prefer-offline'], {
    cwd: folder,
    stdio: 'inherit',
  })
}
