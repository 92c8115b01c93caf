/** The ACP guide's terminal and its React page, as printed, in one conversation. */

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { build } from 'esbuild'
import type { Page } from 'playwright-core'
import { expect, onTestFinished, test } from 'vitest'
import { printedWith } from '../support/manual/printed.ts'
import { chaosProxy } from '../support/network/chaos-proxy.ts'
import { ACP_TOKEN, describeGuidePage, eventually, type GuidePage, send } from './acp-page.ts'

function startTerminal(app: GuidePage, env: object = {}, ...args: string[]) {
  const child = spawn(process.execPath, [join(app.recipe, 'terminal.mjs'), ...args], {
    cwd: app.cwd,
    env: { ACP_TOKEN, ACP_URL: `${app.url}acp`, ...env },
  })
  onTestFinished(() => void child.kill('SIGKILL'))
  let output = ''
  for (const stream of [child.stdout, child.stderr])
    stream.on('data', (text) => {
      output += text
    })
  return {
    exited: once(child, 'close').then(([code]) => code),
    type: (line: string) => child.stdin.write(`${line}\n`),
    output: () => output,
    detach: () => child.stdin.end(),
    async shows(pattern: RegExp) {
      await eventually(async () => output).toMatch(pattern)
      return pattern.exec(output)?.[1] as string
    },
  }
}

async function openReactPage(app: GuidePage, sessionId: string | null) {
  const contents = `${printedWith('guides/acp.md', 'function Chat')}
    import { Activity, StrictMode } from 'react'
    import { createRoot } from 'react-dom/client'
    const props = { cwd: ${JSON.stringify(app.cwd)}, sessionId: location.hash.slice(1) || null }
    const root = createRoot(document.querySelector('main'))
    window.render = (mode, change) =>
      root.render(<StrictMode><Activity mode={mode}><Chat {...Object.assign(props, change)} /></Activity></StrictMode>)
    render('visible')`
  const folder = join(app.recipe, '../public')
  await build({
    stdin: { contents, loader: 'tsx', resolveDir: app.recipe },
    nodePaths: [join(import.meta.dirname, 'node_modules')],
    jsx: 'automatic',
    bundle: true,
    outfile: join(folder, 'react.js'),
  })
  await writeFile(join(folder, 'react.html'), '<main></main><script src="react.js"></script>')
  return app.openTab(`${app.url}react.html#${sessionId ?? ''}`)
}

const textsOf = (page: Page, selector = '[role=log] p') => page.locator(selector).allTextContents()

/** A conversation in which the recipe's page has asked for a write, which awaits its permission. */
async function startAsking(app: GuidePage) {
  const tab = await app.openTab()
  await tab.getByLabel('Mode').selectOption('default')
  await send(tab, 'write say file')
  await tab.getByRole('dialog').waitFor()
  return { tab, sessionId: new URL(tab.url()).searchParams.get('session') as string }
}

describeGuidePage('the terminal', (start) => {
  test('prints a dialog once, trims an answer, skips spaces, and shows a waiting prompt', async () => {
    const app = await start(1)
    const { sessionId } = await startAsking(app)
    const terminal = startTerminal(app, {}, sessionId)
    await terminal.shows(/\/2 Reject/)
    await terminal.shows(/live, running/)
    for (const line of ['  ', '/9', 'say next', ' /1 ']) terminal.type(line)
    await terminal.shows(/no choice \/9.*"say next" is waiting.*file3.*next3/s)
    expect(terminal.output().match(/\/2 Reject/g)).toHaveLength(1)
    expect(terminal.output().match(/^> .*/gm)).toEqual(['> write say file', '> say next'])
    expect([existsSync(join(app.cwd, 'file.txt')), terminal.output().includes('not count')]).toEqual([
      true,
      false,
    ])
  })

  test('says that an answer did not count, whether or not it knew of the first', async () => {
    const app = await start(1)
    const { tab, sessionId } = await startAsking(app)
    const proxy = await chaosProxy(app.port)
    const terminal = startTerminal(app, { ACP_URL: `http://127.0.0.1:${proxy.port}/acp` }, sessionId)
    await terminal.shows(/\/2 Reject/)
    await terminal.shows(/live, running/)
    proxy.target = 0
    proxy.cut()
    terminal.type('/2')
    await terminal.shows(/sending no/)
    await tab.getByRole('button', { name: 'Allow' }).click()
    await tab.getByText('file3').waitFor()
    proxy.target = app.port
    await terminal.shows(/did not count.*file3/s)
    terminal.type('/1')
    await terminal.shows(/file3.*did not count/s)
  })

  test('does not call a turn failed when the user leaves it', async () => {
    const terminal = startTerminal(await start(1))
    terminal.type('say endless')
    await terminal.shows(/endless1/)
    terminal.detach()
    expect(await terminal.exited).toBe(0)
    expect(terminal.output()).toMatch(/detached.*"say endless" may still be running/s)
    expect(terminal.output()).not.toMatch(/failed|interrupted/)
  })

  test('names a folder in which no conversation starts', async () => {
    const terminal = startTerminal(await start(1), { ACP_CWD: '/no/such/folder' })
    await terminal.shows(/new in \/no\/such\/folder: failed, spawn failed/)
  })
})

describeGuidePage('React', (start) => {
  async function openChat() {
    const app = await start(1)
    const page = await openReactPage(app, null)
    const status = () => page.getByRole('status').textContent()
    await eventually(status).toContain('live')
    return {
      app,
      page,
      status,
      sessionId: (await status())?.split(':')[0] as string,
      async ask(text: string) {
        await page.getByRole('textbox').fill(text)
        await page.getByRole('button', { name: 'Send' }).click()
      },
      async hideAndShow() {
        await page.evaluate('render("hidden")')
        await page.locator('[role=status]').waitFor({ state: 'hidden' })
        await page.evaluate('render("visible")')
      },
    }
  }

  test('keeps its conversation while it is hidden, and starts another in another folder', async () => {
    const { app, page, status, sessionId, ask, hideAndShow } = await openChat()
    await ask('say endless')
    await page.getByText('endless1').waitFor()
    await hideAndShow()
    await eventually(status).toBe(`${sessionId}: live, running`)
    expect([await textsOf(page), await page.inputValue('input')]).toEqual([['say endless', 'endless1'], ''])
    await page.evaluate(`render('visible', ${JSON.stringify({ cwd: app.recipe })})`)
    await eventually(status).toContain('live, idle')
    await ask('write say moved')
    await page.getByText('moved3').waitFor()
    expect(existsSync(join(app.recipe, 'moved.txt'))).toBe(true)
  })

  test('gives back a prompt that was not sent when it was hidden, and sends no spaces', async () => {
    const { app, page, status, ask, hideAndShow } = await openChat()
    await page.getByRole('textbox').fill('  ')
    expect(await page.getByRole('button', { name: 'Send' }).isDisabled()).toBe(true)
    app.goOffline()
    await eventually(status).toContain('reconnecting')
    await ask('say later')
    await eventually(() => textsOf(page, '.waiting')).toEqual(['say later (waiting)'])
    await hideAndShow()
    await eventually(() => page.inputValue('input')).toBe('say later')
  })

  test('shows a prompt that waits for a turn, keeps it across a reload, and runs it once', async () => {
    const app = await start(1)
    const page = await openReactPage(app, (await startAsking(app)).sessionId)
    const [input, button] = [page.getByRole('textbox'), page.getByRole('button', { name: 'Send' })]
    await eventually(() => page.textContent('[role=status]')).toContain('live, running')
    await input.fill('say next')
    await button.click()
    await eventually(() => textsOf(page, '.waiting')).toEqual(['say next (waiting)'])
    await input.fill('and more')
    await page.reload()
    await page.getByRole('button', { name: 'Allow' }).waitFor()
    await eventually(() => page.textContent('[role=status]')).toContain('live, running')
    expect([await input.inputValue(), await button.isDisabled()]).toEqual(['say next and more', true])
    await page.getByRole('button', { name: 'Allow' }).click()
    await page.getByText('next3').waitFor()
    expect([await input.inputValue(), await textsOf(page, '.user')]).toEqual([
      'and more',
      ['write say file', 'say next'],
    ])
  })

  test.each(['reloads', 'reconnects'])("hides a draft from the tab's next user, who %s", async (way) => {
    const { app, page, status, sessionId, ask, hideAndShow } = await openChat()
    await ask('say first')
    await eventually(status).toContain('end_turn')
    await page.getByRole('textbox').fill('secret')
    await page.evaluate(`location.hash = ${JSON.stringify(sessionId)}`)
    await app.logIn('bob')
    await (way === 'reloads' ? page.reload() : hideAndShow())
    await eventually(status).toMatch(/live|gone/)
    await eventually(() => page.inputValue('input')).toBe('')
    await app.logIn('ada')
    await page.reload()
    await eventually(() => page.inputValue('input')).toBe('secret')
  })

  test('saves nothing that a visitor types, since the next user would get it', async () => {
    const app = await start(1)
    await app.context.clearCookies()
    const page = await openReactPage(app, null)
    await page.getByRole('textbox').fill('secret')
    await app.logIn('bob')
    await page.reload()
    await eventually(() => page.getByRole('status').textContent()).toContain('live')
    expect(await page.inputValue('input')).toBe('')
  })

  test('works without storage', async () => {
    const app = await start(1)
    await app.context.addInitScript(
      "Object.defineProperty(window, 'sessionStorage', { get: () => JSON.parse('') })",
    )
    const page = await openReactPage(app, null)
    await page.getByRole('textbox').fill('say first')
    await page.getByRole('button', { name: 'Send' }).click()
    await eventually(() => textsOf(page)).toEqual(['say first', 'first1 first2 first3'])
  })

  test('ends a call that its turn has left open', async () => {
    const { app, page, ask } = await openChat()
    const earlier = [{ sessionUpdate: 'tool_call', toolCallId: 'call', title: 'Play', status: 'pending' }]
    await writeFile(join(app.cwd, 'script.json'), JSON.stringify({ earlier, toolCall: {} }))
    await ask('play')
    await eventually(() => textsOf(page, '.tool')).toEqual(['Play (pending)'])
    await page.getByRole('button', { name: 'Stop' }).click()
    await eventually(() => textsOf(page, '.tool')).toEqual(['Play (unfinished)'])
  })

  test('still shows its conversation if it returns while offline', async () => {
    const { app, page, status, ask, hideAndShow } = await openChat()
    await ask('say first')
    await eventually(status).toContain('end_turn')
    app.goOffline()
    await hideAndShow()
    await eventually(status).toContain('failed to open')
    const texts = await textsOf(page)
    expect(texts).toEqual(['say first', 'first1 first2 first3'])
    app.goOnline()
    await page.getByRole('button', { name: 'Open' }).click()
    await eventually(status).toContain('live')
    expect(await textsOf(page)).toEqual(texts)
  })

  test('does not offer a running prompt again when the login ends', async () => {
    const { app, page, status, ask } = await openChat()
    await ask('say endless')
    await page.getByText('endless1').waitFor()
    await app.context.clearCookies()
    app.goOffline()
    app.goOnline()
    await eventually(status).toMatch(/closed, .*401/)
    expect([await page.inputValue('input'), await page.textContent('[role=alert]')]).toEqual(['', ''])
  })

  test('attaches to its conversation again after the session has closed', async () => {
    const { page, status, sessionId, ask } = await openChat()
    await ask('say first')
    await eventually(status).toContain('end_turn')
    await ask('exit')
    await page.getByRole('button', { name: 'Open' }).click()
    await eventually(status).toContain(`${sessionId}: live`)
    expect(await textsOf(page)).toContain('first1 first2 first3')
  })
})

describeGuidePage('React and the terminal', (start) => {
  test('share a turn and its approval, and a late answer approves nothing else', async () => {
    const app = await start(1)
    const exists = (name: string) => existsSync(join(app.cwd, `${name}.txt`))
    const terminal = startTerminal(app)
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
    expect(await textsOf(page, '.user, .agent')).toEqual([
      'write say first 3',
      'first1 first2 first3',
      'write say second 3',
      'second1 second2 second3',
    ])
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
    const terminal = startTerminal(app, { ACP_TOKEN: 'token' })
    await terminal.shows(/closed, .*401/)
    expect(await terminal.exited).toBe(1)
  })
})
