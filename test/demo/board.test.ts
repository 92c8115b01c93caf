import { fork } from 'node:child_process'
import { once } from 'node:events'
import { fileURLToPath } from 'node:url'
import type { Browser, Page } from 'playwright-core'
import { afterAll, afterEach, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { connectChannels } from '../../src/client/index.ts'
import { createStore } from '../../src/extensions/state/index.ts'
import { loadRecipe } from '../support/manual/presence-recipe.ts'
import { describeOnRedis, RedisServer } from '../support/redis/server.ts'
import { TestFile } from '../support/sqlite/bus.ts'
import { until } from '../support/until.ts'
import { describeInBrowser, expectReadable, faultsOf, launchBrowser } from './browser.ts'
import { endAll, type Served, startServing } from './demo.ts'

const START = fileURLToPath(new URL('../../examples/board/start.mjs', import.meta.url))
const SERVER = fileURLToPath(new URL('../../examples/board/server.mjs', import.meta.url))
const PATIENCE = { timeout: 60_000 }

/** The environment that selects a backend. */
type Backend = Record<string, string>

/** One server, which nothing restarts. */
async function startServer(name: string, backend: Backend) {
  const env = { ...process.env, ...backend, SERVER_NAME: name, PORT: '0' }
  const child = fork(SERVER, { env, execArgv: [] })
  const kill = () => void child.kill('SIGKILL')
  onTestFinished(kill)
  const [url] = (await once(child, 'message')) as [string]
  return { url, kill }
}

/** Joins a room through whichever server `urlOf` names at the time, and records each different list. */
function join(user: string, urlOf: () => string) {
  const events = connectChannels(`http://127.0.0.1/events?user=${user}`, {
    fetch: (url, init) => fetch(url.replace('http://127.0.0.1', urlOf()), init),
  })
  onTestFinished(events.close)
  const store = createStore(events.channel('presence:general'), loadRecipe().online)
  const lists: string[] = []
  store.subscribe(() => {
    const list = [...store.getSnapshot()].sort().join()
    if (list !== lists.at(-1)) lists.push(list)
  })
  const shows = (list: string) =>
    until(() => lists.at(-1) === list, `${user} to see ${list}`, PATIENCE.timeout)
  return { lists, shows }
}

function testBoard(createBackend: () => Promise<Backend>) {
  it('forgets the users of a killed server, except those who move to another', async () => {
    const backend = await createBackend()
    const [first, second] = await Promise.all([startServer('1', backend), startServer('2', backend)])
    let target = first
    const ada = join('ada', () => second.url)
    const bob = join('bob', () => target.url)
    join('cy', () => first.url)
    await Promise.all([ada.shows('ada,bob,cy'), bob.shows('ada,bob,cy')])
    for (const { lists } of [ada, bob]) lists.splice(0, lists.length - 1)

    target = second
    first.kill()
    await Promise.all([ada.shows('ada,bob'), bob.shows('ada,bob')])
    for (const { lists } of [ada, bob]) expect(lists).toEqual(['ada,bob,cy', 'ada,bob'])
  })

  it('refuses invalid names, messages, rooms and channels', async () => {
    const { url } = await startServer('1', await createBackend())
    const post = async (path: string, body = 'hi') =>
      (await fetch(url + path, { method: 'POST', body })).status
    const messages = '/rooms/general/messages'
    for (const query of ['', '?user=', '?user=+', `?user=${'a'.repeat(25)}`]) {
      expect(await post(messages + query), query).toBe(400)
      expect((await fetch(`${url}/events${query}`)).status, query).toBe(400)
    }
    for (const text of ['', ' ', 'a'.repeat(281), 'a'.repeat(2 ** 20)]) {
      expect(await post(`${messages}?user=ada`, text)).toBe(400)
    }
    for (const path of ['constructor/messages', 'general/constructor', '%/typing', '']) {
      expect(await post(`/rooms/${path}?user=ada`), path).toBe(404)
    }
    const events = connectChannels(`${url}/events?user=ada`)
    onTestFinished(events.close)
    for (const name of ['constructor', 'presence:constructor', 'messages:']) {
      const { ready } = createStore(events.channel(name), loadRecipe().online)
      await expect(ready).rejects.toMatchObject({ code: 'channel_refused' })
    }
    expect(await post(`${messages}?user=%`, '€'.repeat(280))).toBe(204)
  })

  describeInBrowser('in a browser', () => {
    let browser: Browser
    let served: Served | undefined

    beforeAll(async () => {
      browser = await launchBrowser()
    })

    afterAll(() => browser?.close())

    afterEach(async () => {
      await served?.stop()
      endAll()
    })

    const waitForStatus = (page: Page, status: string) =>
      page.locator(`#status[data-status="${status}"]`).waitFor(PATIENCE)
    const waitForJobsOf = (page: Page, server: number) =>
      page
        .locator('#running li', { hasText: `server ${server}` })
        .first()
        .waitFor(PATIENCE)

    const expectTexts = (page: Page, selector: string, texts: string[]) =>
      expect.poll(() => page.locator(selector).allTextContents(), PATIENCE).toEqual(texts)

    async function startBoard(): Promise<[string, string]> {
      const { REDIS_URL = '' } = await createBackend()
      served = await startServing(process.execPath, [START], { PORT: '0', REDIS_URL })
      expect(served.output()).toContain(REDIS_URL ? 'in Redis' : 'in SQLite')
      return served.output().match(/http:\S+/g) as [string, string]
    }

    async function visit(url: string, user: string, context: { newPage(): Promise<Page> } = browser) {
      const page = await context.newPage()
      onTestFinished(() => page.close())
      await page.goto(`${url}/?${new URLSearchParams({ user })}`)
      return page
    }

    async function say(page: Page, text: string) {
      await page.fill('#text', text)
      await page.press('#text', 'Enter')
    }

    it('shares typing and messages between servers, per room and as text', async () => {
      const [first, second] = await startBoard()
      const ada = await visit(first, '<i>Ada</i>')
      const bob = await visit(second, 'constructor')
      for (const page of [ada, bob]) await expectTexts(page, '#online li', ['<i>Ada</i>', 'constructor'])

      const typed = async () => {
        await ada.press('#text', 'a')
        return bob.textContent('#typing')
      }
      await expect.poll(typed, PATIENCE).toBe('<i>Ada</i> is typing…')
      await expectTexts(ada, '#typing', [''])
      await expectTexts(bob, '#typing', [''])

      const markup = `<img src=x>${'w'.repeat(250)}`
      await say(ada, markup)
      await expectTexts(bob, '#messages li > *', ['<i>Ada</i>', markup])
      await expectReadable(bob, 'with a long message')

      await bob.click('text=#imports')
      await say(bob, 'elsewhere')
      await expectTexts(bob, '#messages span', ['elsewhere'])
      await expectTexts(bob, '#online li', ['constructor'])
      await expectTexts(ada, '#online li', ['<i>Ada</i>'])
      await expectTexts(ada, '#messages span', [markup])
      await bob.click('text=#general')
      await expectTexts(bob, '#messages span', [markup])
    })

    it('keeps polling tabs online and up to date', async () => {
      const [url] = await startBoard()
      const context = await browser.newContext()
      onTestFinished(() => context.close())
      const names = ['a', 'b', 'c', 'd']
      const polling = new Set<Page>()
      context.on('request', (request) => {
        if ('sse-poll' in request.headers()) polling.add(request.frame().page())
      })
      const tabs: Page[] = []
      for (const name of names) tabs.push(await visit(url, name, context))
      await until(() => polling.size > 0, 'a tab to poll')

      const guest = await visit(url, 'guest')
      for (const tab of tabs) await expectTexts(tab, '#online li', [...names, 'guest'])
      await guest.close()
      for (const tab of tabs) await expectTexts(tab, '#online li', names)
      // One connection per tab, so only the fourth has to poll.
      expect(polling.size).toBe(1)
    })

    it('names its server and shows the jobs of both, and recovers after its server was stopped', async () => {
      const urls = await startBoard()
      expect(urls).toHaveLength(2)
      const pages = await Promise.all(
        urls.map(async (url) => {
          const page = await browser.newPage()
          const faults = faultsOf(page, (text) => /net::ERR_/.test(text))
          await page.goto(url)
          return { page, faults }
        }),
      )
      for (const { page } of pages) for (const server of [1, 2]) await waitForJobsOf(page, server)

      for (const [index, { page }] of pages.entries()) {
        await expectTexts(page, 'p:has(#status)', [`This page uses server ${index + 1} and is live.`])
      }

      const [{ page: first }] = pages as [(typeof pages)[0]]
      // Keeps the page disconnected until its message has failed, however soon the server is back.
      await first.route(/\/(events|rooms)\b/, (route) => route.abort())
      await first.getByRole('button', { name: 'Stop server 1' }).click()
      await waitForStatus(first, 'reconnecting')
      await say(first, 'hello')
      await expectTexts(first, '#problem', ['The message could not be sent. Try again.'])
      await first.unrouteAll()
      await waitForStatus(first, 'live')
      await expectTexts(first, '#problem', [''])
      await first.press('#text', 'Enter')
      for (const { page } of pages) await expectTexts(page, '#messages span', ['hello'])
      for (const server of [1, 2]) await waitForJobsOf(first, server)
      expect(pages.flatMap(({ faults }) => faults)).toEqual([])
      for (const { page } of pages) await page.close()
    })
  })
}

describe('the board example on SQLite', () =>
  testBoard(async () => ({ REDIS_URL: '', BOARD_FILE: TestFile.forTest().path })))

describeOnRedis('the board example on Redis', () =>
  testBoard(async () => ({ REDIS_URL: (await RedisServer.start()).url })),
)
