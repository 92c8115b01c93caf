/** `npm run next`: installs and builds what is out of date, then runs `next start`. */
import { spawn } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { endAtSignals } from '../shared/serving.mjs'
import { changedAt, install, newestIn, step } from '../shared/set-up.mjs'

const APP = 'examples/next'
process.env.NEXT_TELEMETRY_DISABLED ??= '1'

await install('resumable-bus on Next.js')

// The app gets a packed copy of the package, which npm builds while it installs.
const installedAt = () => changedAt(`${APP}/node_modules/.package-lock.json`)
if (installedAt() < Math.max(newestIn('src'), changedAt(`${APP}/package-lock.json`))) {
  await step('installing the app', ['ci', '--include=dev', '--prefix', APP])
}
const editedAt = ['app', 'components', 'lib'].map((folder) => newestIn(`${APP}/${folder}`))
if (changedAt(`${APP}/.next/BUILD_ID`) < Math.max(installedAt(), ...editedAt)) {
  await step('building the app', ['run', 'build', '--prefix', APP])
}

const next = spawn(process.execPath, ['node_modules/next/dist/bin/next', 'start', '-H', '127.0.0.1'], {
  cwd: fileURLToPath(new URL('.', import.meta.url)),
  stdio: 'inherit',
})
next.once('exit', (code) => process.exit(code ?? 1))
process.once('exit', () => next.kill('SIGKILL'))
endAtSignals(() => next.kill(), 30_000)
