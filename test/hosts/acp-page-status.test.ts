/** The page of docs/guides/acp.md shows what has happened to a prompt, an answer and a tool call. */

import { existsSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Page } from 'playwright-core'
import { describe, expect, test } from 'vitest'
import { expectReadable } from '../demo/browser.ts'
import { conversationOf, describeGuidePage, eventually, send, statusOf } from './acp-page.ts'

const waitingIn = (tab: Page) => eventually(() => tab.locator('.waiting:visible').allTextContents())
const inputOf = (tab: Page) => eventually(() => tab.getByLabel('Prompt').inputValue())
const click = (tab: Page, name: string) => tab.getByRole('button', { name, exact: true }).click()
const reply = (word: string) => [`say ${word}`, `${word}1 ${word}2 ${word}3`]

/** Lets the test take one tab offline, while the others stay connected. Call it before the tab loads the page. */
async function linkOf(tab: Page) {
  let isUp = true
  let cut = async () => {}
  await tab.routeWebSocket('**/acp', async (socket) => {
    if (!isUp) return socket.close({ code: 3000 })
    const server = socket.connectToServer()
    cut = () => server.close({ code: 3000 })
  })
  return {
    async down() {
      isUp = false
      await cut()
      await statusOf(tab).toContain('Reconnecting')
    },
    up() {
      isUp = true
    },
  }
}

describeGuidePage('status', (start) => {
  describe.each([1, 2])('in version %i', (version) => {
    async function afterOneTurn() {
      const app = await start(version)
      const tab = await app.context.newPage()
      const link = await linkOf(tab)
      await tab.goto(app.url)
      await send(tab, 'say <b>')
      await statusOf(tab).toBe('Done.')
      return { app, tab, link }
    }

    test('a page whose login has ended says so, also after a reload, and keeps the prompt', async () => {
      const app = await start(version)
      const tab = await app.openTab()
      await send(tab, 'say first')
      await statusOf(tab).toBe('Done.')
      app.goOffline()
      await statusOf(tab).toContain('Reconnecting')
      await send(tab, 'say second')
      await app.context.clearCookies()
      app.goOnline()
      await statusOf(tab).toContain('Your login has ended.')
      await inputOf(tab).toBe('say second')
      expect(await tab.locator('output').textContent()).toBe('')
      await tab.reload()
      await statusOf(tab).toContain('Your login has ended.')
      await inputOf(tab).toBe('')
      await tab.getByLabel('Prompt').fill('typed by nobody')
      await app.logIn('ada')
      await tab.reload()
      await inputOf(tab).toBe('say second')
    })

    test("the tab's next user does not see a draft", async () => {
      const { app, tab } = await afterOneTurn()
      const address = tab.url()
      await tab.getByLabel('Prompt').fill('secret')
      await app.logIn('bob')
      await tab.reload()
      await tab.getByLabel('Mode').waitFor()
      expect(await tab.getByLabel('Prompt').inputValue()).toBe('')
      await app.logIn('ada')
      await tab.goto(address)
      await inputOf(tab).toBe('secret')
    })

    test('a prompt that waits for the network is visible until the conversation has it', async () => {
      const { tab, link } = await afterOneTurn()
      await link.down()
      await send(tab, 'say endless')
      await waitingIn(tab).toEqual(['say endlessWaiting…'])
      await statusOf(tab).not.toContain('Working')
      await expectReadable(tab, 'waiting')
      link.up()
      await tab.getByText('endless1').waitFor()
      await waitingIn(tab).toEqual([])
      await tab.reload()
      await tab.getByText('endless1').waitFor()
      await inputOf(tab).toBe('')
    })

    test('reloads keep a waiting prompt, even a repeated one, and a draft, in their conversation only', async () => {
      const { app, tab, link } = await afterOneTurn()
      await link.down()
      await send(tab, 'say <b>')
      await tab.getByLabel('Prompt').fill('and more')
      await waitingIn(tab).toEqual(['say <b>Waiting…'])
      await tab.reload()
      link.up()
      await tab.reload()
      await statusOf(tab).toBe('Done.')
      await inputOf(tab).toBe('say <b>\nand more')
      expect(await tab.locator('output').textContent()).toContain('has not appeared')
      expect(await conversationOf(tab)).toEqual(reply('<b>'))

      const address = tab.url()
      await tab.goto(`${app.url}?session=`)
      await tab.getByLabel('Mode').waitFor()
      await inputOf(tab).toBe('')
      await tab.goto(address)
      await inputOf(tab).toBe('say <b>\nand more')
    })

    test('a draft outlasts a conversation that is gone', async () => {
      const { app, tab } = await afterOneTurn()
      await tab.getByLabel('Prompt').fill('unsent')
      await tab.evaluate(() => {
        const key = Object.keys(sessionStorage).find((name) => name.startsWith('draft')) as string
        sessionStorage.setItem(key.replace(/\S+$/, 'other'), sessionStorage[key])
      })
      await tab.goto(`${app.url}?session=other`)
      await statusOf(tab).toContain('cannot find it')
      await tab.getByLabel('Mode').waitFor()
      await inputOf(tab).toBe('unsent')
      await tab.reload()
      await inputOf(tab).toBe('unsent')
    })

    test('a visitor who never logged in is asked to, once', async () => {
      const app = await start(version)
      await app.context.clearCookies()
      const tab = await app.openTab()
      await statusOf(tab).toBe('Log in, then reload.Reload')
      await send(tab, 'say first')
      await inputOf(tab).toBe('say first')
      expect(await tab.locator('output').textContent()).toBe('')
    })

    test('a page of an unlisted origin is told so, and the server prints the entry', async () => {
      const app = await start(version)
      // Another port makes another origin, which gets the cookie all the same.
      const tab = await app.context.newPage()
      await tab.addInitScript((url) => {
        globalThis.WebSocket = class extends WebSocket {
          constructor(_: string | URL, protocols?: string | string[]) {
            super(url, protocols)
          }
        }
      }, `${app.url}acp`)
      await tab.goto(app.unlistedOrigin)
      const { origin } = new URL(app.unlistedOrigin)
      await statusOf(tab).toContain(`(403): allowedOrigins does not include ${origin}`)
      await eventually(async () => app.serverOutput()).toContain(`allowedOrigins: […, "${origin}"]`)
    })

    test('a logout forgets a waiting prompt', async () => {
      const { tab, link } = await afterOneTurn()
      await link.down()
      await send(tab, 'say secret')
      await waitingIn(tab).toHaveLength(1)
      await tab.evaluate("import('/client.js').then(({ logOut }) => logOut())")
      await statusOf(tab).toContain('not connected')
      expect(await tab.evaluate(() => JSON.stringify(sessionStorage))).not.toContain('secret')
      await inputOf(tab).toBe('')
      await waitingIn(tab).toEqual([])
    })

    test('spaces and a double click start no extra turn', async () => {
      const { tab } = await afterOneTurn()
      await send(tab, ' \n ')
      await tab.getByLabel('Prompt').fill('say two')
      await tab.getByRole('button', { name: 'Send' }).dblclick()
      await tab.getByText('two3').waitFor()
      await send(tab, 'say three')
      await eventually(() => conversationOf(tab)).toEqual(['<b>', 'two', 'three'].flatMap(reply))
    })

    test('an answer that came second is said not to count', async () => {
      const { app, tab, link } = await afterOneTurn()
      await tab.getByLabel('Mode').selectOption('default')
      await send(tab, 'write say file')
      const other = await app.openTab(tab.url())
      await tab.getByRole('dialog').waitFor()
      await link.down()
      await click(tab, 'Reject')
      await click(other, 'Allow')
      await statusOf(other).toBe('Done.')
      link.up()
      await statusOf(tab).toMatch(/^Your answer did not count.*Done\.$/)
      expect(existsSync(join(app.cwd, 'file.txt'))).toBe(true)
    })

    test('a call that its turn has left open is unfinished, also in the history of a later turn', async () => {
      const { app, tab } = await afterOneTurn()
      const sessionUpdate = version === 1 ? 'tool_call' : 'tool_call_update'
      const earlier = [{ sessionUpdate, toolCallId: 'call', title: 'Play', status: 'pending' }]
      await writeFile(join(app.cwd, 'script.json'), JSON.stringify({ earlier, toolCall: {} }))
      const call = () => eventually(() => tab.locator('.tool').textContent())
      await send(tab, 'play')
      await tab.getByRole('dialog').waitFor()
      await call().toBe('Play (pending)')
      await click(tab, 'Stop')
      await call().toBe('Play (unfinished)')
      await send(tab, 'say endless')
      await tab.getByText('endless1').waitFor()
      await tab.reload()
      await statusOf(tab).toBe('Working…')
      await call().toBe('Play (unfinished)')
    })

    test('a folder in which no conversation starts is named', async () => {
      const app = await start(version, { pageCwd: '/no/such/folder' })
      const tab = await app.openTab()
      await statusOf(tab).toContain('started in /no/such/folder: spawn failed')
      await send(tab, 'say first')
      await inputOf(tab).toBe('say first')
      expect(await tab.locator('output').textContent()).toBe('')
    })
  })

  test("a prompt that waits for another tab's turn is visible, and leaves the input once it runs after a reload", async () => {
    const app = await start(1)
    const first = await app.openTab()
    await first.getByLabel('Mode').selectOption('default')
    await send(first, 'write say file')
    await first.getByRole('dialog').waitFor()
    const tab = await app.openTab(first.url())
    await tab.getByRole('dialog').waitFor()
    await send(tab, 'say next')
    await waitingIn(tab).toEqual(['say nextWaiting…'])
    await tab.reload()
    await inputOf(tab).toBe('say next')
    await click(tab, 'Send')
    expect(await tab.getByLabel('Prompt').inputValue()).toBe('say next')
    await click(tab, 'Allow')
    await tab.getByText('next3').waitFor()
    await inputOf(tab).toBe('')
    expect(await tab.locator('output').textContent()).toBe('')
  })
})
