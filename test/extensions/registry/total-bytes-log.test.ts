import { expect, it, onTestFinished } from 'vitest'
import { createLogBus } from '../../../src/backends/log/index.ts'
import { type BusLike, BusRegistry } from '../../../src/index.ts'
import { MemoryServer } from '../../support/log/memory-log.ts'

async function replayOf(bus: BusLike): Promise<(number | string)[]> {
  const frames: (number | string)[] = []
  for await (const { id, type } of bus.subscribe({ lastEventId: 0 })) {
    if (type === 'replay_complete') break
    frames.push(id ?? type)
  }
  return frames
}

it.each([undefined, 1500])(
  'maxTotalBytes limits the cache of a log bus, not its history (maxRingBytes %s)',
  async (maxRingBytes) => {
    const create = () => createLogBus(new MemoryServer().log(), { maxRingBytes })
    const rooms = new BusRegistry({ maxTotalBytes: 5000, create })
    const [limited, unlimited] = [await rooms.get('a'), await create()]
    onTestFinished(() => Promise.all([rooms.close(), unlimited.close()]).then(() => {}))
    for (const length of [100, 100, 100, 100, 100, 100, 900]) {
      for (const bus of [limited, unlimited]) await bus.publish({ type: 't', data: 'x'.repeat(length) })
    }
    // The last three events, of 935 and twice 135 bytes.
    expect(rooms.stats()).toMatchObject({ ringBytes: 1205, totalBytes: 2 * 1205 + 3 * 640 })
    expect(await replayOf(limited)).toEqual(await replayOf(unlimited))
  },
)
