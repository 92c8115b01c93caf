/** Installs what `npm run test:hosts` needs beyond the development dependencies. Whatever is up to date stays. */
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'

async function run(...args) {
  const { stderr } = await promisify(execFile)(process.execPath, args, { cwd: import.meta.dirname })
  process.stderr.write(stderr)
}

const installPackages = (folder) => run('../support/install.mjs', folder)

console.log('Installing runtimes, servers and hosts')
await Promise.all([
  installPackages('../hosts'),
  // The demo would do this itself, but two test files start it at the same time.
  installPackages('../../examples/chat'),
  // In this order, because `npm ci` empties the folder that the conda packages go to.
  installPackages('.').then(() => run('install-conda.mjs')),
])
