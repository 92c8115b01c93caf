/** How the page of docs/guides/acp.md finds, opens and leaves conversations. */

import { existsSync } from 'node:fs'
import { mkdir, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Page } from 'playwright-core'
import { describe, expect, test } from 'vitest'
import { expectReadable } from '../demo/browser.ts'
import { conversationOf, describeGuidePage, eventually, send, statusOf } from './acp-page.ts'
import { FIRST_DEVICES, PHONE, playPhoneScene } from './acp-phone.ts'
import { temporaryFolder } from './support.ts'

const sessionOf = (tab: Page) => new URL(tab.url()).searchParams.get('session')
const GONE = 'no longer has that conversation'

async function say(tab: Page, prompt: string) {
  await send(tab, prompt)
  await tab.getByText(`${prompt.split(' ').at(-1)}3`).waitFor()
}

describeGuidePage('conversations', (startPage) => {
  test.each(FIRST_DEVICES)("a phone approves an editor's turn, if the %s connects first", async (first) =>
    playPhoneScene(await startPage(1, { device: PHONE }), first),
  )

  /** Stores conversations that another device has started. Their IDs are their titles. */
  async function start(version: number, ...flags: string[]) {
    const home = await temporaryFolder()
    const folders = { near: join(home, 'local'), far: join(home, 'far'), last: join(home, 'last') }
    for (const folder of Object.values(folders)) await mkdir(folder)
    const app = await startPage(version, { cwd: folders.near })
    await mkdir(join(app.cwd, 'sessions'))
    for (const [title, cwd] of Object.entries(folders))
      await writeFile(join(app.cwd, 'sessions', title), `${JSON.stringify({ cwd, title })}\n`)
    for (const flag of flags) await writeFile(join(app.cwd, flag), '')
    const restart = () => app.stopServer().then(app.startServer)
    return { ...app, folders, restart }
  }

  describe.each([1, 2])('in version %i', (version) => {
    test('lists all pages of both lists, and keeps each session in its own folder', async () => {
      const { openTab, url, folders, restart, cwd } = await start(version)
      const tab = await openTab()
      await tab.getByText('Conversations').click()
      await eventually(() => tab.locator('nav li a').allTextContents()).toEqual(['far', 'last', 'near'])
      await tab.goto(`${url}?session=last&cwd=${folders.far}`)
      await say(tab, 'write say one')

      await tab.goto('about:blank')
      await writeFile(join(cwd, 'lacks-list'), '')
      await restart()
      await tab.goto(url)
      await say(tab, 'write say two')
      expect(sessionOf(tab)).toBe('last')
      expect(['one', 'two'].map((name) => existsSync(join(folders.last, `${name}.txt`)))).toEqual([
        true,
        true,
      ])
    })

    test('shows which conversations run or wait', async () => {
      const { openTab, restart } = await start(version)
      const [tab, other] = [await openTab(), await openTab()]
      const labels = () => eventually(() => tab.locator('nav .activity:not(:empty)').allTextContents())
      await other.getByLabel('Mode').selectOption('default')
      await send(other, 'write say endless')
      await labels().toEqual(['1 waiting'])
      await tab.getByText('Conversations').click()
      await labels().toEqual(['1 waiting', 'Waiting for you'])
      await expectReadable(tab, 'activity')
      await other.getByRole('button', { name: 'Allow', exact: true }).click()
      await labels().toEqual(['Working…'])
      await restart()
      await labels().toEqual([])
    })

    test('names a conversation in the address once it has a message, and forgets it at logout', async () => {
      const tab = await (await start(version)).openTab()
      await tab.getByLabel('Mode').waitFor()
      expect(sessionOf(tab)).toBe(null)
      await say(tab, 'say first')
      const first = sessionOf(tab)
      await tab.getByRole('link', { name: 'New conversation' }).click()
      await eventually(async () => sessionOf(tab)).toBe(null)
      await tab.reload()
      await say(tab, 'say second')
      expect(await conversationOf(tab)).toEqual(['say second', 'second1 second2 second3'])

      await tab.getByText('Conversations').click()
      await tab.getByRole('link', { name: 'say first' }).click()
      await tab.getByText('first3').waitFor()
      expect(sessionOf(tab)).toBe(first)
      await tab.getByText('Conversations').click()
      await tab.getByRole('link', { name: 'say second' }).waitFor()
      await tab.evaluate("import('/client.js').then(({ logOut }) => logOut())")
      expect([sessionOf(tab), await tab.locator('nav li').count()]).toEqual([null, 0])

      const reloaded = tab.waitForEvent('load')
      await tab.evaluate(() => dispatchEvent(new PageTransitionEvent('pageshow', { persisted: true })))
      await reloaded
    })

    test.each([[[]], [['lacks-list']]])(
      'a link to a session that is gone starts a new one, with %j',
      async (flags) => {
        const { openTab, url } = await start(version, ...flags)
        const tab = await openTab(`${url}?session=gone`)
        await statusOf(tab).toContain(GONE)
        await say(tab, 'say fresh')
        expect(sessionOf(tab)).toMatch(/^[\da-f-]{36}$/)
      },
    )

    test("a link that fails to open offers Retry, and without a list uses the page's folder", async () => {
      const { openTab, url, cwd, folders } = await start(version, 'locked', 'lacks-list')
      const tab = await openTab(`${url}?session=near`)
      await statusOf(tab).toBe('The conversation could not be opened: lockedRetry')
      await tab.getByText('Conversations').click()
      await tab.getByText('This agent has no list.').waitFor()
      await rm(join(cwd, 'locked'))
      await tab.getByRole('button', { name: 'Retry' }).click()
      await say(tab, 'write say one')
      expect([sessionOf(tab), existsSync(join(folders.near, 'one.txt'))]).toEqual(['near', true])
    })
  })

  test('resumes a session if the agent cannot load it', async () => {
    const { openTab, url } = await start(1, 'lacks-load')
    const tab = await openTab(`${url}?session=far`)
    await say(tab, 'say more')
    expect(sessionOf(tab)).toBe('far')
  })
})
