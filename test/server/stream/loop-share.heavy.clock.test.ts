import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { LoopShare } from '../../../src/server/stream/loop-share.ts'
import { fakeClock } from '../../support/http/surfaces.ts'

/** An event loop whose turns a test takes, and streams that each write for a while and then want to go on. */
function sharing() {
  fakeClock()
  const turns: (() => void)[] = []
  const loop = new LoopShare((callback) => turns.push(callback))
  const ran: string[] = []
  const enter = (name: string, ms: number) =>
    loop.enter(() => {
      ran.push(name)
      vi.advanceTimersByTime(ms)
    })
  return { turns, ran, enter, nextTurn: () => turns.shift()?.() }
}

describe('a turn of the event loop', () => {
  it('is shared by all streams: once its time is over, the others wait for the next ones, in their order', () => {
    const { ran, enter, nextTurn } = sharing()
    for (const name of ['a', 'b', 'c', 'd', 'e']) enter(name, 0.6)
    expect(ran).toEqual(['a', 'b'])
    enter('a again', 0.6)
    nextTurn()
    expect(ran).toEqual(['a', 'b', 'c', 'd'])
    nextTurn()
    expect(ran).toEqual(['a', 'b', 'c', 'd', 'e', 'a again'])
  })

  it('goes to at least one stream, however long that takes', () => {
    const { ran, enter, nextTurn } = sharing()
    for (const name of ['a', 'b', 'c']) enter(name, 100)
    nextTurn()
    nextTurn()
    expect(ran).toEqual(['a', 'b', 'c'])
  })

  it('is requested again by a stream that has to wait, in case the runtime has dropped it', () => {
    const { turns, ran, enter, nextTurn } = sharing()
    enter('a', 5)
    turns.length = 0
    enter('b', 5)
    nextTurn()
    expect(ran).toEqual(['a', 'b'])
  })

  it.each([
    ['Node.js/24', true],
    ['Cloudflare-Workers', false],
  ])('is awaited by the writes of a large room on %s: %s', (userAgent, isAwaited) => {
    vi.stubGlobal('navigator', { userAgent })
    onTestFinished(() => void vi.unstubAllGlobals())
    const loop = new LoopShare(() => {})
    const room = {}
    const allowed = Array.from({ length: 1000 }, () => loop.mayWrite({ lastTurn: -1, onTurn() {} }, room))
    expect(allowed.every(Boolean)).toBe(!isAwaited)
  })

  it.each([129, 257, 1000])('comes once for each of %i writers in every burst, and then no more', (count) => {
    const turns = new Set<() => void>()
    const loop = new LoopShare((callback) => turns.add(callback))
    const [room, served] = [{}, [] as number[]]
    const writers = Array.from({ length: count }, (_, n) => ({ lastTurn: -1, onTurn: () => served.push(n) }))
    for (let burst = 0; burst < 3; burst++) {
      for (const writer of writers) if (loop.mayWrite(writer, room)) writer.onTurn()
      expect(served).toHaveLength(128)
      for (let n = 0; n < 20; n++) for (const turn of [...turns]) if (turns.delete(turn)) turn()
      expect([served.splice(0), turns.size]).toEqual([[...writers.keys()], 0])
    }
  })

  it('is not asked for while nobody waits', () => {
    const { turns, enter, nextTurn } = sharing()
    enter('a', 1)
    expect(turns).toHaveLength(1)
    nextTurn()
    expect(turns).toEqual([])
  })
})
