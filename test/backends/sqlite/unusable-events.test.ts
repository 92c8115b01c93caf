import { describe, expect, test } from 'vitest'
import { createProjection } from '../../../src/extensions/state/index.ts'
import { sseResponse } from '../../../src/server/web/index.ts'
import { nestedJson } from '../../support/bus/nested.ts'
import { Program } from '../../support/programs.ts'
import { TestFile } from '../../support/sqlite/bus.ts'

test('an event without a type is refused even as the first publish of a process', async () => {
  const file = TestFile.forTest()
  const program = await Program.start('backends/sqlite/programs/first-publish.ts', file.path)
  program.send('report')
  expect(await program.said()).toEqual([null, 1])
  expect(file.open().lastEventId).toBe(1)
})

describe.each([
  ['has no type', '"type":undefined,"data":0', 'ring_evicted'],
  ['is nested too deeply', `"type":"bad","data":${nestedJson(3900)}`, 'not_serialisable'],
])('a stored event that %s', (_, stored, reason) => {
  test.each([1, 2, 3])('is announced as lost at id %i, and the others are kept', async (lost) => {
    const file = TestFile.forTest()
    const writer = file.open()
    const lookalike = ',"v":1,"type":undefined,'
    const ids = [1, 2, 3]
    for (const id of ids)
      writer.publish(id === lost ? { type: 'bad', data: 0 } : { type: 'good', data: lookalike })
    await writer.end()
    await file.close()
    file.change(`UPDATE resumable_bus_events SET json = replace(json, '"type":"bad","data":0', '${stored}')`)

    const { bus, reports } = file.observed({ maxRingBytes: 100_000 })
    const text = await sseResponse(
      bus,
      new Request('http://localhost/', { headers: { 'last-event-id': '0' } }),
    ).text()
    const frames = Array.from(text.matchAll(/^data: (.+)/gm), ([, json]) => JSON.parse(json as string))
    const gap = {
      reason,
      lastDeliveredId: lost - 1,
      earliestAvailableId: lost + 1,
      epoch: writer.epoch,
    }
    expect(frames.slice(0, 3).map(({ id, data }) => [id, data])).toEqual(
      ids.map((id) => (id === lost ? [undefined, gap] : [id, lookalike])),
    )

    for (const storage of [{ storeAs: 'count' }, { load: () => null }]) {
      reports.length = 0
      const projection = createProjection(bus, { initial: 0, reduce: (count) => count + 1, ...storage })
      // The log does not tell an entry that is no event from a deleted one.
      if (reason === 'ring_evicted') {
        await expect(projection.ready).rejects.toMatchObject({ code: 'snapshot_too_old' })
        continue
      }
      await projection.ready
      expect([projection.value, projection.lastEventId]).toEqual([2, 3])
      expect(reports).toMatchObject([{ error: { code: 'event_skipped' } }])
    }
  })
})
