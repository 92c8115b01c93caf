/** The page of docs/guides/acp.md, built as the guide says, and the scenes that it must pass with any agent. */

import { existsSync } from 'node:fs'
import { mkdir, mkdtemp, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { build } from 'esbuild'
import type { Browser, Page } from 'playwright-core'
import { expect, onTestFinished } from 'vitest'
import { expectReadable } from '../demo/browser.ts'
import { recipeFile } from '../support/manual/printed.ts'
import { chaosProxy } from '../support/network/chaos-proxy.ts'
import { serve } from './support.ts'

interface PageSetup {
  readonly version: number
  readonly cwd: string
  readonly command: string
  readonly args: readonly string[]
  readonly env?: Record<string, string>
}

const WAIT_MS = 60_000
export const eventually = <Value>(read: () => Promise<Value>) => expect.poll(read, { timeout: WAIT_MS })

/** The page is behind a proxy, because the server must list its origin before it has a port. */
export async function startGuidePage(
  project: { directory: string },
  browser: Browser,
  { version, cwd, command, args, env }: PageSetup,
) {
  const folder = await mkdtemp(join(project.directory, 'page-'))
  const proxy = await chaosProxy(0)
  const spawn = `...${JSON.stringify([command, args])}, { signal, ...${JSON.stringify({ env, cwd })} }`
  const files = {
    'server.mjs': recipeFile('acp/page-server.mjs')
      .replace(/'npx', .*?\}/, () => spawn)
      .replaceAll(':3000', `:${proxy.port}`),
    'client.ts': recipeFile(`acp/client-v${version}.ts`).replace('/home/me/project', cwd),
    'view.ts': recipeFile('acp/view.ts'),
    'public/index.html': recipeFile('acp/index.html'),
  }
  await mkdir(join(folder, 'public'))
  for (const [name, text] of Object.entries(files)) await writeFile(join(folder, name), text)
  await build({
    absWorkingDir: folder,
    entryPoints: ['client.ts'],
    bundle: true,
    format: 'esm',
    outfile: 'public/client.js',
  })
  let server = await serve(folder, ['server.mjs'])
  proxy.target = server.port
  // Only the tabs of one context share the browser's connection limit.
  const context = await browser.newContext()
  const errors: Error[] = []
  context.on('weberror', (error) => errors.push(error.error())).setDefaultTimeout(WAIT_MS)
  onTestFinished(() => context.close())
  return {
    cwd,
    context,
    errors,
    unlistedOrigin: server.url,
    async openTab(url = `http://127.0.0.1:${proxy.port}`): Promise<Page> {
      const tab = await context.newPage()
      await tab.goto(url)
      return tab
    },
    async stopServer() {
      server.terminate()
      await server.exited
    },
    async startServer() {
      server = await serve(folder, ['server.mjs'])
      proxy.target = server.port
    },
  }
}

export const statusOf = (tab: Page) => eventually(() => tab.locator('main [role=status]').textContent())
export const conversationOf = (tab: Page) => tab.locator('[role=log] > :visible').allTextContents()

export async function send(tab: Page, text: string): Promise<void> {
  await tab.locator('[name=send]:enabled').waitFor()
  await tab.getByLabel('Prompt').fill(text)
  await tab.keyboard.press('Enter')
}

/**
 * The agent follows the prompts of test/agents/model.ts, and never gets past the first word of `say endless`. It starts in a mode
 * in which it does not ask, and asks in the mode `default`. Ends the server.
 */
export async function playScenes(app: Awaited<ReturnType<typeof startGuidePage>>): Promise<void> {
  const exists = (name: string) => existsSync(join(app.cwd, `${name}.txt`))
  const option = (tab: Page, name: RegExp) => tab.getByRole('dialog').getByRole('button', { name })
  const [ALLOW, REJECT] = [/^(Allow|Yes)$/, /^(Reject|No)$/]
  const tab = await app.openTab()
  const prompt = tab.getByLabel('Prompt')
  await tab.getByLabel('Mode').waitFor()
  // Like a duplicated tab, it gets a copy of sessionStorage.
  const [second] = await Promise.all([tab.waitForEvent('popup'), tab.evaluate(() => void window.open('/'))])
  await second.getByLabel('Mode').waitFor()
  const permissive = await tab.getByLabel('Mode').inputValue()
  async function pick(mode: string) {
    await tab.getByLabel('Mode').selectOption(mode)
    await eventually(() => second.getByLabel('Mode').inputValue()).toBe(mode)
  }
  async function expectSameAfterReload(status: RegExp) {
    for (const each of [tab, second]) await statusOf(each).toMatch(status)
    await second.reload()
    await statusOf(second).toMatch(status)
    expect(await conversationOf(second)).toEqual(await conversationOf(tab))
    expect(await tab.getByRole('dialog').count()).toBe(0)
  }

  // Typing chooses nothing, and the keyboard reaches the options.
  await pick('default')
  await send(tab, 'write say allowed 3')
  await eventually(() => tab.getByRole('dialog').textContent()).toMatch(/allowed\.txt.*<b>allowed<\/b>/s)
  await tab.keyboard.type(' y 1 ')
  await prompt.fill('')
  for (const key of ['Enter', 'Tab', 'Enter']) await tab.keyboard.press(key)
  await expectReadable(tab, 'asking')
  expect([await tab.getByRole('dialog').count(), exists('allowed')]).toEqual([1, false])
  await prompt.focus()
  await eventually(async () => {
    await tab.keyboard.press('Shift+Tab')
    return tab.evaluate(() => document.activeElement?.textContent)
  }).toMatch(ALLOW)
  await tab.keyboard.press('Enter')
  await expectSameAfterReload(/Done/)
  expect(await conversationOf(tab)).toEqual([
    'write say allowed 3',
    expect.stringMatching(/allowed\.txt.*\(completed\)/),
    'allowed1 allowed2 allowed3',
  ])

  // A reload keeps the dialog, and another tab's response removes it.
  await send(tab, 'write say rejected 3')
  await tab.getByRole('dialog').waitFor()
  await tab.reload()
  await tab.getByRole('dialog').waitFor()
  await option(second, REJECT).click()
  await expectSameAfterReload(/Done|cancelled/)

  await send(tab, 'touch say stopped 3')
  await eventually(() => tab.getByRole('dialog').textContent()).toContain('touch stopped.txt')
  await tab.getByRole('button', { name: 'Stop', exact: true }).click()
  await expectSameAfterReload(/cancelled/)
  expect(['allowed', 'rejected', 'stopped'].map(exists)).toEqual([true, false, false])

  // A restart interrupts the turn, and loses the mode. Claude would remember that of the last prompt.
  await pick(permissive)
  await send(tab, 'say endless 3')
  await second.getByText('endless1').waitFor()
  await pick('default')
  await app.stopServer()
  await statusOf(tab).toContain('Reconnecting')
  await app.startServer()
  for (const each of [tab, second]) await statusOf(each).toBe('The last turn may have been interrupted.')
  await send(tab, 'write say unasked 3')
  await eventually(() => tab.locator('output').textContent()).toContain('instead of "default"')
  expect(await prompt.inputValue()).toBe('write say unasked 3')
  expect(await tab.getByLabel('Mode').inputValue()).toBe(permissive)
  expect(await conversationOf(tab)).not.toContain('write say unasked 3')
  await expectReadable(tab, 'refused')

  await tab.getByLabel('Mode').selectOption('default')
  await prompt.press('Enter')
  await option(tab, REJECT).click()
  await expectSameAfterReload(/Done|cancelled/)
  expect([exists('unasked'), app.errors]).toEqual([false, []])
  await app.stopServer()
}
