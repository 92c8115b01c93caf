/** The guards of `npm run site:build`, which CI runs on the real manual. */

import { spawnSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { ROOT } from './support/project.ts'

test('a missing page, image or anchor is a dead link, and so is a link outside the base', async () => {
  const { deadLinksIn } = await import(join(ROOT, 'scripts/site/dead-links.mjs'))
  const folder = mkdtempSync(join(tmpdir(), 'resumable-bus-site-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const working = ['./docs/', '/base/docs/index.html#top', '#own', 'https://example.com/missing']
  const dead = ['./missing.html', './docs/#missing', '#missing', '/docs/']
  const links = [...working, ...dead].map((link) => `<a href="${link}">`).join('')
  mkdirSync(join(folder, 'docs'))
  writeFileSync(join(folder, 'docs/index.html'), '<h1 id="top">')
  writeFileSync(join(folder, 'index.html'), `<h1 id="own">${links}<img src="missing.png">`)
  expect(deadLinksIn(folder, '/base/')).toEqual([...dead, 'missing.png'].map((link) => `index.html: ${link}`))
})

test('the build refuses a folder whose files it would delete', () => {
  const folder = mkdtempSync(join(tmpdir(), 'resumable-bus-site-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  writeFileSync(join(folder, 'CNAME'), '')
  const { status, stderr } = spawnSync(process.execPath, [
    join(ROOT, 'scripts/site/run.mjs'),
    'build',
    '--outDir',
    folder,
  ])
  expect([status, `${stderr}`]).toEqual([1, expect.stringContaining('would delete')])
})
