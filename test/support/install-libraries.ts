/** Global setup: installs the libraries of `test/package.json`, unless they are up to date. */

import { execFileSync } from 'node:child_process'
import { join } from 'node:path'

export default function setup(): void {
  execFileSync(process.execPath, [join(import.meta.dirname, 'install.mjs')], { stdio: 'inherit' })
}
