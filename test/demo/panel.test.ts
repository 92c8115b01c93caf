import { expect, it } from 'vitest'
import { describeInBrowser } from './browser.ts'
import { expectWhole, lines, QUICK_RETRY, runsFrom, untilRead, usePages } from './pages.ts'

/** How many lines fill the ring and push everything before them out. */
const RING = 8000

describeInBrowser('the panel of createStore', () => {
  const pages = usePages()

  /** A page on a pipe whose readers both count the first ten lines. */
  async function openWithTen() {
    const demo = await pages.start({ input: 'pipe', ...QUICK_RETRY })
    const page = await pages.open()
    for (const panel of page.panels) await panel.waitForState('live')
    demo.send(...lines(1, 10))
    for (const panel of page.panels) await panel.waitForTally(10)
    return { demo, page, native: page.native, store: page.store }
  }

  it('has the state at once, also of events that the ring has lost', async () => {
    const demo = await pages.start({ input: 'pipe' })
    demo.send(...lines(1, RING + 50))
    await untilRead(demo, RING + 50)
    const page = await pages.open()
    await page.store.waitForTally(RING + 50)
    demo.send('one more')
    await page.store.waitForTally(RING + 51)
    await page.store.waitForData('one more')
    expect(await page.store.states()).toBe(1)
    expect(await page.store.sum()).toEqual([RING + 50, 1, RING + 51])
    expect((await page.store.rows()).map(({ data }) => data)).toEqual(['one more'])

    // EventSource has nothing to begin with: what the ring no longer holds it never counts.
    await page.native.waitForData('one more')
    await page.native.waitForDifference(-50)
  })

  it('goes on after its last event after a cut, and tells attempt and delay', async () => {
    const { demo, page, store } = await openWithTen()
    await page.press('cut')
    await store.waitForMark('cut')
    demo.send(...lines(11, 20))
    for (const panel of page.panels) await panel.waitForTally(20)

    await store.waitForData('line 20')
    expect((await store.rows()).map(({ data }) => data)).toEqual(lines(1, 20))
    expect(await runsFrom(store, 'cut')).toEqual(['cut', 'note', 'applied'])
    expect(await store.happened('cut').textContent()).toMatch(
      /last event ID is 10\. Attempt 1 follows in \d\.\d s/,
    )
    expect(await store.part('retry').textContent()).toMatch(/^attempt 1, \d\.\d s$/)
    expect([await store.states(), await store.reconnects()]).toEqual([1, 1])
    await expectWhole(page)
  })

  it('gets the state again after a restart of the bus, and counts as the server', async () => {
    const { demo, page, store } = await openWithTen()
    await page.press('restart')
    await store.waitForMark('cut')
    demo.send(...lines(11, 15))
    await store.waitForMark('state_came', 2)
    demo.send(...lines(16, 20))
    await store.waitForTally(20)
    expect(await store.states()).toBe(2)
    const [inSnapshot, received] = await store.sum()
    expect(inSnapshot + received).toBe(20)
    await expectWhole(page)
  })

  it('has what the ring had lost, which EventSource has not', async () => {
    const { page, native, store } = await openWithTen()
    await page.press('leave')
    await native.waitForMark('state_resync_required')
    await store.waitForMark('state_came', 2)
    await store.waitForTally(RING + 1010)
    const { announced, missing } = await native.counters()
    expect(announced).toBeGreaterThan(0)
    expect(missing).toBe(0)
    await native.waitForDifference(-announced)
  })

  it('drops what a server sends again, which EventSource counts twice', async () => {
    const { demo, page, native, store } = await openWithTen()
    await page.press('repeat')
    await native.waitForMark('duplicate', 5)
    demo.send('line 11')
    await store.waitForTally(11)
    await native.waitForDifference(5)
    expect((await native.counters()).duplicates).toBe(5)
    expect(await store.counters()).toMatchObject({ received: 11, duplicates: 0, missing: 0 })
    await store.waitForData('line 11')
    expect((await store.rows()).map(({ data }) => data)).toEqual(lines(1, 11))
  })

  it('notices that the path has died, which EventSource does not', async () => {
    const { demo, page, native, store } = await openWithTen()
    await page.press('silence')
    for (const panel of page.panels) await panel.waitForState('silent')
    demo.send(...lines(11, 30))
    await page.missHeartbeats()
    await store.waitForTally(30)
    await store.waitForData('line 30')
    expect((await store.rows()).map(({ data }) => data)).toEqual(lines(1, 30))
    expect(await store.states()).toBe(1)
    expect(await native.state()).toBe('silent')
    expect((await native.counters()).received).toBe(10)

    await page.press('cut')
    for (const panel of page.panels) await panel.waitForTally(30)
    await expectWhole(page)
  })

  it('goes on after a restart of the whole server with the state of the new one', async () => {
    const { demo, page, store } = await openWithTen()
    const port = new URL(demo.url).port
    await demo.stop()
    await store.part('state-name').getByText('No server').waitFor()
    const next = await pages.start({ input: 'pipe', port })
    next.send(...lines(1, 3))
    await store.waitForMark('state_came', 2)
    next.send('line 4')
    await store.waitForTally(4)
    const [inSnapshot, received] = await store.sum()
    expect(inSnapshot + received).toBe(4)
    expect(await page.store.counters()).toMatchObject({ duplicates: 0, missing: 0 })
  })

  it.each([
    [1280, 'beside'],
    [390, 'below'],
  ] as const)('is at %i px %s the other one, and both have names', async (width, place) => {
    await pages.start()
    const page = await pages.open(width)
    await page.store.waitForState('live')
    const boxOf = (name: string) => page.page.getByRole('region', { name, exact: true }).boundingBox()
    const native = await boxOf('EventSource stream')
    const store = await boxOf('createStore state')
    if (native === null || store === null) throw new Error('a panel is missing')
    if (place === 'beside') {
      expect(store.y).toBe(native.y)
      expect(store.x).toBeGreaterThanOrEqual(native.x + native.width)
      expect(store.height).toBe(native.height)
    } else {
      expect(store.x).toBe(native.x)
      expect(store.y).toBeGreaterThanOrEqual(native.y + native.height)
    }
    expect(await page.overflow()).toBe(0)
  })
})
