/** Installs what `npm run test:all` needs beyond the development dependencies. Whatever is up to date stays. */
import { execFile } from 'node:child_process'
import { statSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'

async function run(cwd, command, ...args) {
  const { stderr } = await promisify(execFile)(command, args, { cwd })
  process.stderr.write(stderr)
}

async function installPackages(folder) {
  const changedAt = (path) => statSync(join(folder, path), { throwIfNoEntry: false })?.mtimeMs ?? 0
  // npm writes its copy of the lock file last, so an interrupted install is repeated.
  const installedAt = changedAt('node_modules/.package-lock.json')
  if (installedAt < Math.max(changedAt('package.json'), changedAt('package-lock.json'))) {
    await run(folder, 'npm', 'ci', '--prefix', folder, '--ignore-scripts')
  }
}

const here = import.meta.dirname
console.log('Installing runtimes, servers and hosts')
await Promise.all([
  installPackages(join(here, '../hosts')),
  // In this order, because `npm ci` empties the folder that the conda packages go to.
  installPackages(here).then(() => run(here, process.execPath, 'install-conda.mjs')),
])
