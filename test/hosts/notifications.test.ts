/** The app of examples/recipes/notifications, installed with the commands of its page. */

import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { BrowserContext, Page } from 'playwright-core'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { describeInBrowser, launchBrowser } from '../demo/browser.ts'
import { usePackedProject } from '../package/support/project.ts'
import { chaosProxy } from '../support/network/chaos-proxy.ts'
import { expectExit, openStream, replaced } from './shutdown-scene.ts'
import { BUILD_MS, describeHost, execute, fencesIn, serve } from './support.ts'
import { typeCheck } from './tutorial-project.ts'

/** `expected` is the unread count, and then the list. */
async function expectInbox(tabs: Page[], ...expected: string[]) {
  for (const tab of tabs)
    await expect.poll(() => tab.locator('#unread, li').allTextContents()).toEqual(expected)
}

describeHost('the notifications app', () => {
  const project = usePackedProject()
  let directory: string

  beforeAll(async () => {
    directory = await mkdtemp(join(tmpdir(), 'resumable-bus-inbox-'))
    const [commands] = await fencesIn('examples/recipes/notifications/README.md')
    const script = replaced(`${commands?.text}`, 'install resumable-bus', `install ${project().tarball}`)
    await execute(directory, 'bash', '-ec', replaced(script, 'node server.ts', ''))
  }, BUILD_MS)
  afterAll(() => rm(directory, { recursive: true, force: true }))

  test('compiles, and passes its own test', async () => {
    const flags = '--strict --noEmit --skipLibCheck --module nodenext --rewriteRelativeImportExtensions'
    await typeCheck(
      { ...project(), directory },
      ...flags.split(' '),
      'server.ts',
      'page.ts',
      'routes.test.ts',
    )
    expect(await execute(directory, 'node', '--test')).toContain('pass 2')
  })

  test.each([
    ["opens another user's inbox", 'inboxes.get(user),', "inboxes.get('alice'),"],
    ['trusts the URL', 'user = idOf(req)', 'user = req.query.user'],
  ])('fails that test if the route %s', async (_name, correct, faulty) => {
    const file = join(directory, 'routes.ts')
    const code = await readFile(file, 'utf8')
    onTestFinished(() => writeFile(file, code))
    await writeFile(file, replaced(code, correct, faulty))
    await expect(execute(directory, 'node', '--test')).rejects.toThrow('fail 1')
  })

  describeInBrowser('in Chromium', () => {
    test('keeps private counts across tabs, a crash, an account switch and a logout', async () => {
      const browser = await launchBrowser()
      onTestFinished(() => browser.close())
      let server = await serve(directory, ['server.ts'])
      const proxy = await chaosProxy(server.port)
      async function openTab(context: BrowserContext, logInAs?: string) {
        const tab = await context.newPage()
        await tab.goto(`http://127.0.0.1:${proxy.port}/${logInAs ? 'login' : ''}`)
        if (logInAs) {
          await tab.getByPlaceholder('User').fill(logInAs)
          await tab.getByPlaceholder('Password').fill('demo')
          await tab.getByRole('button').click()
        }
        await tab.getByText('live').waitFor()
        return tab
      }
      const [hers, his] = [await browser.newContext(), await browser.newContext()]
      const post = async (path: string, options: object) =>
        (await hers.request.post(server.url + path, options)).status()
      const notify = (to: string, text: string) => post('/notify', { data: { to, text } })
      const headersOf = async (context: BrowserContext) => ({
        cookie: (await context.cookies()).map(({ name, value }) => `${name}=${value}`).join('; '),
      })
      expect(await post('/login', { form: { user: 'alice', password: 'wrong' } })).toBe(401)
      expect(await notify('bob', 'Anonymous')).toBe(401)

      const alice = await openTab(hers, 'alice')
      const bob = await openTab(his, 'bob')
      const tabs = [bob, await openTab(his)]
      expect([await notify('alice', 'Private'), await notify('bob', '<b>One')]).toEqual([201, 201])
      await expectInbox(tabs, '1', 'alice: <b>One')
      await bob.getByText('Mark all read').click()
      await expectInbox(tabs, '0', 'alice: <b>One')
      expect(await post('/inbox/read?user=alice&upTo=all', {})).toBe(400)
      expect(await post('/inbox/read?user=bob&upTo=9', {})).toBe(401)

      server.terminate('SIGKILL')
      await server.exited
      server = await serve(directory, ['server.ts'])
      await notify('bob', 'Two')
      proxy.target = server.port
      await expectInbox(tabs, '1', 'alice: <b>One', 'alice: Two')
      await bob.reload()
      await expectInbox(tabs, '1', 'alice: <b>One', 'alice: Two')

      const switched = await openTab(his, 'alice')
      for (const tab of tabs) await tab.waitForURL('**/login')
      const other = await openTab(his)
      await expectInbox([alice, switched, other], '1', 'alice: Private')
      const headers = await headersOf(his)
      await switched.getByText('Log out').click()
      await other.waitForURL('**/login')
      const events = `${server.url}/inbox/events`
      expect((await fetch(events, { headers })).status).toBe(401)
      await notify('alice', 'Later')
      await expectInbox([alice], '2', 'alice: Private', 'alice: Later')

      const streamEnd = await openStream(events, { headers: await headersOf(hers) })
      server.terminate()
      await streamEnd()
      await expectExit(server)
    })
  })
})
