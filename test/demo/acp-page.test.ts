import type { Browser, Page } from 'playwright-core'
import { afterAll, afterEach, beforeAll, beforeEach, expect, it } from 'vitest'
import { createGate, type Gate } from '../support/gate.ts'
import { startAcp, startGatedAcp, Tether, THOUGHT_WORDS } from './acp.ts'
import { describeInBrowser, expectReadable, faultsOf, launchBrowser } from './browser.ts'
import { endAll, type Served } from './demo.ts'

const PATIENCE = { timeout: 60_000 }
const VERSIONS = [
  { version: 2, flags: [] },
  { version: 1, flags: ['--v1'] },
]

describeInBrowser('the page of the ACP example', () => {
  let browser: Browser
  let served: Served | undefined
  let page: Page
  let faults: string[]

  beforeAll(async () => {
    browser = await launchBrowser()
  })

  afterAll(async () => {
    await browser?.close()
  })

  afterEach(async () => {
    await page.context().close()
    await served?.stop()
    endAll()
    expect(faults).toEqual([])
  })

  const open = async (agent: string[] = [], gate?: Gate) => {
    served = await (gate ? startGatedAcp(gate, ...agent) : startAcp(...agent))
    page = await (await browser.newContext({ viewport: { width: 1280, height: 844 } })).newPage()
    // Resetting connections is what these tests do, and an agent that does not start is a 500.
    faults = faultsOf(page, (text, url) => /net::ERR_|\b500\b/.test(text) && url.endsWith('/acp'))
    await page.goto(served.url)
  }
  /** The turn stops at the pause after these, until the test allows more. */
  const openGated = async (pauses: number, flags: string[] = []) => {
    const gate = await createGate()
    gate.allow(pauses)
    await open(flags, gate)
    return gate
  }
  const waitFor = (selector: string) => page.locator(selector).first().waitFor(PATIENCE)
  const waitForWords = (text: string) => page.locator('.response', { hasText: text }).waitFor(PATIENCE)
  const ready = () => waitFor('#send:enabled')
  const ask = async (text: string) => {
    await ready()
    await page.fill('#prompt', text)
    await page.click('#send')
  }
  const allow = () => page.locator('.choices button').first().click(PATIENCE)
  /** The page stays offline until `reconnect`, however short the server's outage is. */
  const disconnect = async () => {
    await page.route('**/acp', (route) => route.abort())
    await page.click('#disconnect')
    await waitFor('[data-state="lost"]')
  }
  const reconnect = () => page.unroute('**/acp')
  /** Words and marks of the response in their order, each run of one kind once. */
  const runs = () =>
    page
      .locator('.response > span')
      .evaluateAll((spans) => spans.map(({ dataset, className }) => dataset.mark ?? className))
  const messagesOf = (tab: Page) => tab.locator('.user, .thought, .response').allTextContents()
  const number = async (id: string) => Number(await page.textContent(`#${id}`))

  it('completes a response across a disconnect, and highlights what was replayed', async () => {
    const gate = await openGated(THOUGHT_WORDS + 3)
    await ask('Is it whole?')
    await allow()
    await waitForWords('1. You asked')
    await disconnect()
    gate.allow(20)
    await gate.holds(1)
    await reconnect()
    await waitFor('[data-mark="live"]')
    gate.allow(Infinity)
    await waitFor('[data-complete]')

    expect(await page.getAttribute('.result', 'data-complete')).toBe('true')
    const response = (await page.locator('.response .words').allTextContents()).join('')
    expect(response.match(/^\d+\./gm)).toEqual(Array.from({ length: 12 }, (_, index) => `${index + 1}.`))
    expect((await runs()).slice(0, 5)).toEqual([
      'words live',
      'disconnect',
      'replay',
      'words replayed',
      'live',
    ])
    expect(await number('replayed')).toBeGreaterThan(0)
    expect(await number('missing')).toBe(0)
    expect(await page.locator('.permission').count()).toBe(1)
    expect(await page.getAttribute('.tool', 'data-status')).toBe('completed')
  })

  it('shows a permission request that was sent during a disconnect once', async () => {
    const gate = await openGated(0)
    await ask('May you?')
    await waitFor('.thought')
    await disconnect()
    gate.allow(Infinity)
    // Another tab shows when the bridge has the request.
    const second = await page.context().newPage()
    await second.goto(page.url())
    await second.locator('.choices').waitFor(PATIENCE)
    await second.close()
    expect(await page.locator('.permission').count()).toBe(0)
    await reconnect()
    await allow()
    await waitFor('[data-complete="true"]')
    expect(await page.locator('.permission').count()).toBe(1)
  })

  it('retries a permission response that was given during a disconnect', async () => {
    await open()
    await ask('May you?')
    await waitFor('.choices')
    await disconnect()
    await allow()
    await page.locator('#happened', { hasText: /POST response.{0,40}no response/ }).waitFor(PATIENCE)
    await reconnect()
    await waitFor('[data-complete="true"]')
    expect(await page.textContent('.permission .card-head span')).toBe('you chose: Allow once')
  })

  it.each(VERSIONS)(
    'stops a turn that waits for a permission, and takes the next (version $version)',
    async ({ flags }) => {
      await open(flags)
      await ask('First')
      await waitFor('.choices')
      await page.click('#stop')
      await page.locator('.result', { hasText: 'cancelled' }).waitFor(PATIENCE)
      expect(await page.textContent('.tool .card-head span')).toBe('unfinished')
      await ask('Second')
      await waitFor('.choices')
      await allow()
      await waitForWords('“Second”')
      expect(await page.textContent('.permission .card-head span')).toBe('no longer needed')
      expect(await page.textContent('.tool .card-head span')).toBe('unfinished')
    },
  )

  it.each(VERSIONS)(
    'keeps its conversation across reloads and in a second tab (version $version)',
    async ({ version, flags }) => {
      const prompt = '<b>Is it</b> &amp; text?'
      const gate = await openGated(THOUGHT_WORDS + 3, flags)
      await ask(prompt)
      expect(await page.textContent('#source')).toContain(`ACP version ${version}.`)
      await waitFor('.choices')
      await page.reload()
      await waitFor('.choices')
      await waitFor('#stop:enabled')

      const second = await page.context().newPage()
      const secondFaults = faultsOf(second, () => false)
      await second.goto(page.url())
      await second.locator('.choices button').first().click(PATIENCE)
      await page.locator('.permission', { hasText: 'no longer needed' }).waitFor(PATIENCE)
      await waitForWords('1. You asked')
      await page.reload()
      await waitFor('#stop:enabled')
      gate.allow(Infinity)
      await second.locator('[data-complete="true"]').waitFor(PATIENCE)
      await ready()

      const messages = await messagesOf(second)
      expect(messages).toEqual([
        prompt,
        expect.stringMatching(/^Line counts/),
        expect.stringMatching(/all words.$/),
      ])
      expect(await messagesOf(page)).toEqual(messages)
      expect(await page.getAttribute('.tool', 'data-status')).toBe('completed')
      expect(await page.locator('.choices').count()).toBe(0)

      await ask('Next')
      await second.locator('.choices').waitFor(PATIENCE)
      expect(await second.locator('.user').allTextContents()).toEqual([prompt, 'Next'])
      await second.click('#stop')
      await page.locator('.result', { hasText: 'cancelled' }).waitFor(PATIENCE)
      await Promise.all([page.waitForEvent('load'), page.click('#new')])
      await ready()
      expect([await messagesOf(page), secondFaults]).toEqual([[], []])
    },
  )

  it('says that it is reconnecting while it is offline, and once its server has stopped', async () => {
    await open()
    const state = () => expect.poll(() => page.textContent('#state-name'), PATIENCE)
    await state().toBe('Connected')
    await page.context().setOffline(true)
    await state().toBe('Reconnecting')
    await page.context().setOffline(false)
    await state().toBe('Connected')
    await served?.stop()
    await state().toBe('Reconnecting')
  })

  it('keeps its own conversation across a reload after another tab has started one', async () => {
    await open()
    await ask('Mine')
    await waitFor('.choices')
    await page.click('#stop')
    const [second] = await Promise.all([page.context().waitForEvent('page'), page.click('#second')])
    await second.locator('.user').waitFor(PATIENCE)
    await Promise.all([second.waitForEvent('load'), second.click('#new')])
    for (const tab of [page, second]) {
      await tab.reload()
      await tab.locator('#send:enabled').waitFor(PATIENCE)
    }
    const prompts = (tab: Page) => tab.locator('.user').allTextContents()
    expect([await prompts(page), await prompts(second)]).toEqual([['Mine'], []])
  })

  it.each(VERSIONS)(
    'shows a waiting prompt, and keeps its text across a reload (version $version)',
    async ({ flags }) => {
      await open(flags)
      await ready()
      await disconnect()
      await ask('<b>Later</b>')
      expect(await page.textContent('.waiting')).toBe('<b>Later</b>Waiting…')
      await expectReadable(page, 'waiting')
      await page.reload()
      await reconnect()
      await page.reload()
      await ready()
      expect(await page.inputValue('#prompt')).toBe('<b>Later</b>')

      await page.dblclick('#send')
      await waitFor('.choices')
      expect(await page.locator('.waiting').count()).toBe(0)
      await page.reload()
      await allow()
      await waitFor('[data-complete="true"]')
      expect([await page.inputValue('#prompt'), await page.locator('.user').count()]).toEqual(['', 1])
    },
  )

  it.each(VERSIONS)(
    'does not show an answer that came second as chosen (version $version)',
    async ({ flags }) => {
      await open(flags)
      await ask('May you?')
      await waitFor('.choices')
      const second = await page.context().newPage()
      await second.goto(page.url())
      await disconnect()
      await allow()
      await second.getByRole('button', { name: 'Reject' }).click(PATIENCE)
      await second.locator('[data-complete="true"]').waitFor(PATIENCE)
      await reconnect()
      await waitFor('[data-complete="true"]')
      const status = (tab: Page) => tab.textContent('.permission .card-head span')
      expect([await status(page), await status(second)]).toEqual([
        'your answer came too late',
        'you chose: Reject',
      ])
    },
  )

  it.each(VERSIONS)('names a folder that does not exist (version $version)', async ({ flags }) => {
    await open(flags)
    await ready()
    await page.route('**/agent', (route) =>
      route.fulfill({ json: { name: 'agent', cwd: '/no/such/folder' } }),
    )
    await page.goto(`${served?.url}/?session=`)
    await page.locator('#turns .error', { hasText: '/no/such/folder does not exist' }).waitFor(PATIENCE)
    expect(await page.textContent('#state-name')).toBe('No conversation')
  })

  it('says in one line that there is no such agent, and starts again when asked', async () => {
    await open(['no-such-agent'])
    await page.locator('#turns .error', { hasText: '"no-such-agent" could not be started' }).waitFor(PATIENCE)
    await page.click('#turns .error button')
    await expect.poll(() => served?.output().match(/command not found/g), PATIENCE).toHaveLength(2)
  })

  describeInBrowser('with a version 1 agent that echoes prompts', () => {
    let tether: Tether
    beforeEach(async () => {
      tether = await Tether.open()
    })
    afterEach(() => tether.close())

    it('reports its exit, and starts again with a new conversation', async () => {
      await open(tether.agent('--mortal'))
      await ask('go')
      await page.locator('#state-text', { hasText: 'exited with code 7' }).waitFor(PATIENCE)
      await page.click('#turns .error button')
      await page.locator('#turns .error', { hasText: 'This is a new conversation' }).waitFor(PATIENCE)
      await ready()
    })

    it('shows a prompt once, also after the page was left', async () => {
      await open(tether.agent())
      await ask('go')
      await waitFor('[data-complete="true"]')
      expect(await messagesOf(page)).toEqual(['go', 'a word'])
      await page.goto('about:blank')
      await page.goto(`${served?.url}`)
      await ready()
      expect(await messagesOf(page)).toEqual(['go', 'a word'])
    })
  })

  it('fits every window width and has readable contrast in both color schemes, in each state', async () => {
    const gate = await openGated(THOUGHT_WORDS + 80)
    await ask(`${'x'.repeat(300)} and ${'word '.repeat(50)}`)
    await waitFor('.choices')
    await expectReadable(page, 'asking')
    await allow()
    await waitForWords('3. I')
    await disconnect()
    await expectReadable(page, 'disconnected')
    gate.allow(Infinity)
    await reconnect()
    await waitFor('[data-complete]')
    await expectReadable(page, 'complete')
  })
})
