import { expect, it } from 'vitest'
import { readHistory } from '../../src/index.ts'
import { range } from '../support/bus/frames.ts'
import { Follower } from '../support/log/shared-bus.ts'
import { TestFile } from '../support/sqlite/bus.ts'
import { CAN_SHARE } from '../support/sqlite/database.ts'
import { until } from '../support/until.ts'
import { BURSTS, expectOnce, paymentOf, Retrier } from './retrying.ts'

it('a publisher that retries on SQLite stores each key once through kills', async () => {
  const file = TestFile.forTest()
  const retrier = new Retrier('sqlite', file.path)
  const { acknowledgments } = retrier
  const allKeys: string[] = []
  await retrier.start()

  for (const burst of BURSTS) {
    for (const diesWhen of ['published', 'stored', undefined] as const) {
      const keys = range(1, diesWhen ? 20 : 400).map((n) => `${allKeys.length + n}`)
      allKeys.push(...keys)
      const { name, program } = retrier
      const acknowledgedCount = acknowledgments.length
      program.send({ keys, burst, diesWhen })
      if (!diesWhen) {
        await until(() => acknowledgments.length > acknowledgedCount)
        program.kill()
      }
      await retrier.restart()
      await retrier.run({ keys: allKeys, burst })

      const survivors = acknowledgments
        .slice(-keys.length)
        .filter(({ event }) => paymentOf(event).by === name)
      // Nothing is committed before `publish` returns.
      if (diesWhen) expect(survivors).toHaveLength(diesWhen === 'stored' ? burst : 0)
      else expect(survivors).not.toEqual([])
    }
  }

  retrier.program.kill()
  await retrier.program.over
  const { events } = await readHistory(file.open({}, 'payments'), { limit: 1000 })
  expectOnce(allKeys, events, [retrier])
})

if (CAN_SHARE) {
  it('processes that race for the same keys store each once, also if one is killed', async () => {
    const file = TestFile.forTest()
    const observer = file.open({}, 'payments')
    const { events, resyncs } = new Follower(observer)
    const victim = new Retrier('sqlite', file.path)
    const rivals = range(1, 2).map(() => new Retrier('sqlite', file.path))
    const retriers = [victim, ...rivals]
    await Promise.all(retriers.map((retrier) => retrier.start()))
    const allKeys: string[] = []

    for (const burst of BURSTS) {
      for (const diesWhen of ['published', 'stored'] as const) {
        const keys = range(1, 100).map((n) => `${allKeys.length + n}`)
        allKeys.push(...keys)
        victim.program.send({ keys, burst, diesWhen })
        const races = rivals.map((rival, at) => rival.run({ keys: at ? keys : [...keys].reverse(), burst }))
        await Promise.all([victim.restart(), ...races])
      }
    }

    await Promise.all(retriers.map((retrier) => retrier.run({ keys: allKeys, burst: 50 })))
    await observer.catchUp()
    await until(() => events.length === observer.lastEventId)
    expect(resyncs).toEqual([])
    expectOnce(allKeys, events, retriers)
  })
}
