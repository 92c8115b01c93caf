/*
 * Serves or builds the manual as a website.
 *
 *   npm run site [-- --port 5173]
 *   npm run site:build [-- --base /resumable-bus/ --outDir <folder>]
 */

import { existsSync, readdirSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import { changedAt, step } from '../../examples/shared/set-up.mjs'
import { deadLinksIn } from './dead-links.mjs'

const SITE = fileURLToPath(new URL('.', import.meta.url))

const { positionals, values } = parseArgs({
  allowPositionals: true,
  options: { base: { type: 'string' }, outDir: { type: 'string' }, port: { type: 'string' } },
})
const base = `/${values.base ?? ''}/`.replace(/\/+/g, '/')

const outDir = values.outDir ? resolve(process.env.INIT_CWD ?? '.', values.outDir) : resolve(SITE, 'dist')
// VitePress empties the folder. Each of its builds has this file.
if (
  values.outDir &&
  existsSync(outDir) &&
  readdirSync(outDir).length > 0 &&
  !existsSync(join(outDir, 'hashmap.json'))
) {
  console.error(
    `The build would delete the files in ${outDir}. Name an empty folder, or that of an earlier build.`,
  )
  process.exit(1)
}

if (changedAt('scripts/site/node_modules/.package-lock.json') < changedAt('scripts/site/package-lock.json')) {
  await step('installing the site', ['ci', '--ignore-scripts', '--prefix', 'scripts/site'])
}
process.env.SITE_BASE = base
const { build, createServer } = await import('vitepress')

if (positionals[0] === 'build') {
  await build(SITE, { base, outDir })
  const dead = deadLinksIn(outDir, base)
  for (const link of dead) console.error(`dead link: ${link}`)
  if (dead.length > 0) process.exit(1)
  console.log(`The site is in ${outDir}`)
} else {
  const server = await createServer(SITE, { base, host: '127.0.0.1', port: Number(values.port ?? 5173) })
  await server.listen()
  server.printUrls()
}
