import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { beforeEach, expect, it } from 'vitest'
import { describeInBrowser, expectReadable } from './browser.ts'
import { expectWhole, lines, QUICK_RETRY, runsFrom, untilRead, usePages } from './pages.ts'
import { idsByEpoch } from './panel.ts'

describeInBrowser('the live page', () => {
  const pages = usePages()

  describeInBrowser("on the machine's figures", () => {
    it('is live once it is open, with every kind of figure', async () => {
      await pages.start()
      const page = await pages.open()
      await page.native.waitForState('live')
      await page.native.waitForRows(12)
      const rows = await page.native.rows()
      expect(new Set(rows.map(({ type }) => type))).toEqual(new Set(['load', 'memory', 'event loop delay']))
      expect(rows.at(-1)?.delivery).toBe('live')
      expect(await page.page.textContent('#source')).toContain('System metrics')
      await expectWhole(page)
    })

    it('survives a cut: what was published meanwhile is replayed, nothing is lost and nothing comes twice', async () => {
      await pages.start()
      const page = await pages.open()
      await page.native.waitForState('live')
      await page.native.waitForRows(8)
      await page.press('cut')
      await page.native.waitForState('lost')
      await page.native.waitForMark('replay_complete', 2)
      const { received } = await page.native.counters()
      await page.native.waitForRows(received + 4)

      const seen = await runsFrom(page.native, 'cut')
      expect(seen).toEqual(['cut', 'note', 'replayed', 'replay_complete', 'live'])
      expect(await page.native.marks('state_resync_required')).toBe(0)
      await expectWhole(page)
    })

    it('survives cut after cut', async () => {
      await pages.start(QUICK_RETRY)
      const page = await pages.open()
      for (let times = 1; times <= 3; times += 1) {
        await page.native.waitForMark('replay_complete', times)
        await page.native.waitForState('live')
        await page.press('cut')
        await page.native.waitForMark('cut', times)
      }
      await page.native.waitForMark('replay_complete', 4)
      expect(await page.native.marks('state_resync_required')).toBe(0)
      await expectWhole(page)
    })

    it('tells a restart of the bus by exactly one resync and goes on with the new epoch', async () => {
      await pages.start()
      const page = await pages.open()
      await page.native.waitForState('live')
      await page.native.waitForRows(5)
      const before = (await page.native.rows()).at(-1)?.epoch
      await page.press('restart')
      await page.native.waitForMark('replay_complete', 2)
      await page.native.find('.rows > li:last-child.event').waitFor()

      const entries = await runsFrom(page.native, 'action')
      expect(entries.filter((kind) => kind === 'state_resync_required')).toHaveLength(1)
      expect(entries.indexOf('state_resync_required')).toBeLessThan(entries.indexOf('replay_complete'))
      expect(await page.native.marks('state_resync_required')).toBe(1)
      const after = (await page.native.rows()).filter(({ epoch }) => epoch !== before)
      expect(after[0]).toMatchObject({ id: 1, delivery: 'replayed' })
      expect(await page.page.textContent('#history')).toMatch(/^History retained since \d\d:\d\d$/)
      await expectWhole(page)
    })

    it('goes on with its history after a restart of the whole server, and says so', async () => {
      const folder = mkdtempSync(join(tmpdir(), 'resumable-bus-history-'))
      const history = join(folder, 'history.db')
      try {
        await pages.start({ history, ...QUICK_RETRY })
        const page = await pages.open()
        await page.native.waitForRows(5)
        const { port } = new URL(pages.demo.url)
        await pages.demo.stop()
        await pages.start({ history, port })
        const text = page.page.locator('#history')
        await text.getByText(/^History retained since \d\d:\d\d, across 1 server restart$/).waitFor()
        for (const panel of page.panels) {
          await panel.waitForState('live')
          await panel.waitForDifference(0)
          expect(await panel.marks('state_resync_required')).toBe(0)
        }
        await expectWhole(page)
        const late = await pages.open()
        await late.native.waitForRows(6)
        expect((await late.native.rows())[0]?.id).toBe(1)
        await pages.demo.stop()
      } finally {
        rmSync(folder, { recursive: true, force: true })
      }
    })

    it('is told by one resync where a restart of the whole server has lost the history', async () => {
      await pages.start(QUICK_RETRY)
      const page = await pages.open()
      await page.native.waitForState('live')
      await page.native.waitForRows(5)
      const port = new URL(pages.demo.url).port
      await pages.demo.stop()
      await page.native.part('state-name').getByText('No server').waitFor()
      await pages.start({ port })
      await page.native.waitForMark('state_resync_required')
      await page.native.waitForState('live')
      expect(await page.native.marks('state_resync_required')).toBe(1)
      await expectWhole(page)
    })

    it('shows one line of the chart for each reader of each page that watches', async () => {
      await pages.start()
      const page = await pages.open()
      const other = await pages.open(390)
      await other.native.waitForState('live')
      await page.page.waitForFunction(() => document.querySelectorAll('#legend li').length === 4)
      expect(await page.page.textContent('#legend')).toMatch(
        /EventSource 0 \/ 256.*createStore 0 \/ 256.*page \d, EventSource 0 \/ 256.*page \d, createStore 0 \/ 256/,
      )
      expect(await page.page.textContent('#chart')).toMatch(/full.*256.*75\s%.*192.*37\.5\s%.*96/)
      await pages.close(other)
      await page.page.waitForFunction(() => document.querySelectorAll('#legend li').length === 2)
    })
  })

  describeInBrowser('on lines of a pipe', () => {
    beforeEach(async () => {
      await pages.start({ input: 'pipe', ...QUICK_RETRY })
    })

    it('shows each line as it comes, says when the input ends, and serves on what is retained', async () => {
      pages.demo.send(...lines(1, 3))
      await untilRead(pages.demo, 3)
      const page = await pages.open()
      await page.native.waitForData('line 3')
      pages.demo.send('line 4')
      await page.native.waitForData('line 4')
      expect((await page.native.rows()).map(({ data, delivery }) => `${data} ${delivery}`)).toEqual([
        'line 1 replayed',
        'line 2 replayed',
        'line 3 replayed',
        'line 4 live',
      ])

      pages.demo.endInput()
      await page.page.waitForSelector('#stream-end:not([hidden])')
      expect(await page.page.textContent('#source')).toBe('Standard input: 4 lines, ended')
      const late = await pages.open()
      await late.native.waitForRows(4)
      expect(idsByEpoch(await late.native.rows())).toEqual([[1, 2, 3, 4]])
      await page.press('cut')
      await page.native.waitForMark('replay_complete', 2)
      await page.native.waitForState('live')
      await expectWhole(page)
    })

    it('takes lines for text and never for markup, and spells control characters out', async () => {
      pages.demo.send(
        '<img src=x onerror="document.title=1"><b>bold</b>',
        '\u001b[31mred\u001b[0m bell\u0007',
        '',
        'naïve 漢字 🚌\r',
      )
      const page = await pages.open()
      await page.native.waitForRows(4)
      expect((await page.native.rows()).map(({ data }) => data)).toEqual([
        '<img src=x onerror="document.title=1"><b>bold</b>',
        'red bell\\x07',
        '',
        'naïve 漢字 🚌',
      ])
      expect(await page.native.find('.rows img').count()).toBe(0)
      expect(await page.page.title()).toBe('resumable-bus, live')
    })

    it('shows the backlog of a path that has died, and loses nothing once that is cut', async () => {
      const page = await pages.open()
      await page.native.waitForState('live')
      pages.demo.send('before')
      await page.native.waitForData('before')
      await page.press('silence')
      await page.native.waitForState('silent')
      pages.demo.send(...lines(1, 120))
      await page.page.waitForFunction(() =>
        /EventSource 1\d\d \/ 256 silent/.test(document.getElementById('legend')?.textContent ?? ''),
      )
      await page.press('cut')
      await page.native.waitForMark('replay_complete', 2)
      await page.native.waitForData('line 120')
      expect((await page.native.rows()).map(({ data }) => data)).toEqual(['before', ...lines(1, 120)])
      await expectWhole(page)
    })

    it('takes a burst that is larger than the queues, and loses nothing', async () => {
      const page = await pages.open()
      for (const panel of page.panels) await panel.waitForState('live')
      await page.press('burst')
      for (const panel of page.panels) {
        await panel.waitForTally(1000)
        expect(await panel.marks('cut')).toBe(0)
        expect(await panel.marks('state_resync_required')).toBe(0)
      }
      await expectWhole(page)
    })

    it('announces how many events a page missed that stayed away until the ring had moved on', async () => {
      const page = await pages.open()
      await page.native.waitForState('live')
      pages.demo.send(...lines(1, 10))
      await page.native.waitForData('line 10')
      await page.press('leave')
      await page.native.waitForState('away')
      await page.native.waitForMark('state_resync_required')
      pages.demo.send('the last')
      await page.native.waitForData('the last')

      const { bus } = await pages.demo.stats()
      const { announced, received, missing } = await page.native.counters()
      // The page returns as soon as the ring has passed it, which can be between two commits of the last burst.
      expect(announced).toBeGreaterThan(0)
      expect(announced).toBeLessThanOrEqual(bus.earliestAvailableId - 2 - 10)
      expect(received + announced).toBe(bus.lastEventId)
      expect(missing).toBe(0)
      expect(await page.native.happened('state_resync_required').textContent()).toContain(
        `${announced.toLocaleString('en')} events`,
      )
    })

    it('keeps its list bounded and its counts right through a flood', async () => {
      const page = await pages.open()
      await page.native.waitForState('live')
      pages.demo.send(...lines(1, 3000))
      await page.native.waitForData('line 3000')
      const { received, announced } = await page.native.counters()
      expect(received + announced).toBe(3000)
      expect(await page.native.find('.rows > li').count()).toBeLessThanOrEqual(300)
      expect(await page.native.counters()).toMatchObject({ duplicates: 0, missing: 0 })
    })
  })

  it('fits every window width and has readable contrast in both color schemes, in each state', async () => {
    await pages.start({ input: 'pipe', ...QUICK_RETRY })
    pages.demo.send('x'.repeat(500), 'word '.repeat(200), ...lines(1, 20))
    const page = await pages.open()
    await page.native.waitForRows(22)
    await expectReadable(page.page, 'live')
    await page.press('silence')
    await page.native.waitForState('silent')
    await expectReadable(page.page, 'stalled')
    await page.press('burst')
    await page.press('cut')
    await page.native.waitForMark('replay_complete', 2)
    await expectReadable(page.page, 'replayed')
    await page.press('restart')
    await page.native.find('.rows [data-mark="state_resync_required"]').waitFor()
    await page.native.waitForState('live')
    for (const details of await page.page.locator('.rows summary').all()) await details.click()
    await expectReadable(page.page, 'restarted, with frames expanded')
  })

  it('stays readable with its history in memory, where a burst arrives at once and causes a warning', async () => {
    // A folder cannot be opened as a database.
    await pages.start({ input: 'pipe', history: tmpdir(), ...QUICK_RETRY })
    const page = await pages.open()
    await page.native.waitForState('live')
    await page.press('burst')
    await page.native.waitForMark('slow_client_warning')
    expect(await page.page.textContent('#history')).toMatch(/^History in memory/)
    // The rest of the burst pushes earlier frames out of the list, so a reconnect adds one that stays.
    for (const panel of page.panels) await panel.waitForTally(1000)
    await page.press('cut')
    await page.native.waitForMark('replay_complete', 2)
    await page.native.find('.rows > li:last-child[data-mark="replay_complete"]').waitFor()
    await page.store.waitForState('live')
    for (const details of await page.page.locator('.rows summary').all()) await details.click()
    await expectReadable(page.page, 'warned, with frames expanded')
  })
})
