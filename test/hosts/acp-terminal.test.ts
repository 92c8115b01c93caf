/** The ACP guide's terminal and its React page, as printed, in one conversation. */

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { build } from 'esbuild'
import { expect, onTestFinished, test } from 'vitest'
import { printedWith, recipeFile } from '../support/manual/printed.ts'
import { ACP_TOKEN, describeGuidePage, eventually, type GuidePage } from './acp-page.ts'

async function startTerminal(app: GuidePage, token = ACP_TOKEN) {
  const file = join(app.recipe, 'terminal.mjs')
  await writeFile(file, recipeFile('acp/terminal.mjs').replace(':3000', `:${app.port}`))
  const child = spawn(process.execPath, [file], { cwd: app.cwd, env: { ACP_TOKEN: token } })
  onTestFinished(() => void child.kill('SIGKILL'))
  let output = ''
  for (const stream of [child.stdout, child.stderr])
    stream.on('data', (text) => {
      output += text
    })
  return {
    exited: once(child, 'close').then(([code]) => code),
    type: (line: string) => child.stdin.write(`${line}\n`),
    detach: () => child.stdin.end(),
    async shows(pattern: RegExp) {
      await eventually(async () => output).toMatch(pattern)
      return pattern.exec(output)?.[1] as string
    },
  }
}

async function openReactPage(app: GuidePage, sessionId: string) {
  const contents = `${printedWith('guides/acp.md', 'function Chat')}
    import { StrictMode } from 'react'
    import { createRoot } from 'react-dom/client'
    const props = ${JSON.stringify({ cwd: app.cwd, sessionId })}
    createRoot(document.querySelector('main')).render(<StrictMode><Chat {...props} /></StrictMode>)`
  const folder = join(app.recipe, '../public')
  await build({
    stdin: { contents, loader: 'tsx', resolveDir: app.recipe },
    nodePaths: [join(import.meta.dirname, 'node_modules')],
    jsx: 'automatic',
    bundle: true,
    outfile: join(folder, 'react.js'),
  })
  await writeFile(join(folder, 'react.html'), '<main></main><script src="react.js"></script>')
  return app.openTab(`${app.url}react.html`)
}

describeGuidePage('React and the terminal', (start) => {
  test('share a turn and its approval, and a late answer approves nothing else', async () => {
    const app = await start(1)
    const exists = (name: string) => existsSync(join(app.cwd, `${name}.txt`))
    const terminal = await startTerminal(app)
    const sessionId = await terminal.shows(/\[(\S+): live/)
    const recipePage = await app.openTab(`${app.url}?session=${sessionId}`)
    await recipePage.getByLabel('Mode').selectOption('default')
    await recipePage.reload()
    await eventually(() => recipePage.getByLabel('Mode').inputValue()).toBe('default')
    await recipePage.close()

    terminal.type('write say first 3')
    await terminal.shows(/first\.txt.*\/1 Allow/s)
    const page = await openReactPage(app, sessionId)
    await page.getByRole('button', { name: 'Allow' }).click()
    await terminal.shows(/no longer needed.*first3.*end_turn/s)

    await page.getByRole('textbox').fill('write say second 3')
    await page.getByRole('button', { name: 'Send' }).click()
    await terminal.shows(/> write say second 3.*\/4 Reject/s)
    await page.getByRole('button', { name: 'Allow' }).waitFor()
    for (const line of ['/1', '/4']) terminal.type(line)
    await page.getByRole('button', { name: 'Allow' }).waitFor({ state: 'detached' })
    await eventually(() => page.getByRole('status').textContent()).toContain('live, end_turn')
    expect(await page.textContent('pre')).toBe(
      '\n> write say first 3\nfirst1 first2 first3\n> write say second 3\nsecond1 second2 second3',
    )
    expect([exists('first'), exists('second'), app.errors]).toEqual([true, false, []])
    terminal.detach()
    expect(await terminal.exited).toBe(0)
  })

  test('a visitor without the token gets no cookie, and a terminal fails with the cause', async () => {
    const app = await start(1)
    for (const path of ['', 'login', 'login?token=', 'login?token=token']) {
      const { headers } = await fetch(app.url + path, { redirect: 'manual' })
      expect(headers.getSetCookie()).toEqual([])
    }
    const terminal = await startTerminal(app, 'token')
    await terminal.shows(/closed, .*401/)
    expect(await terminal.exited).toBe(1)
  })
})
