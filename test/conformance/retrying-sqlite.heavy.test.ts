import { expect, it } from 'vitest'
import { readHistory } from '../../src/index.ts'
import { range } from '../support/bus/frames.ts'
import { TestFile } from '../support/sqlite/bus.ts'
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
      // Only the first event of a turn is committed before `publish` returns.
      if (diesWhen) expect(survivors).toHaveLength(diesWhen === 'stored' ? burst : 1)
      else expect(survivors).not.toEqual([])
    }
  }

  retrier.program.kill()
  await retrier.program.over
  const { events } = await readHistory(file.open({}, 'payments'), { limit: 1000 })
  expectOnce(allKeys, events, [retrier])
})
