/**
 * Runs npm scripts at the same time, prints the output of each when it ends, and fails if any of them does.
 *
 *   node test/support/concurrently.mjs lint typecheck
 */
import { exec } from 'node:child_process'

for (const script of process.argv.slice(2)) {
  exec(`npm run ${script}`, { maxBuffer: 2 ** 26 }, (error, stdout, stderr) => {
    process.stdout.write(stdout)
    process.stderr.write(stderr)
    if (error) process.exitCode = 1
  })
}
