import { beforeEach, expect, test, vi } from 'vitest'
import { joinProbeGroup } from '../../src/util/probe-group.ts'

beforeEach(() => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] })
  return () => void vi.useRealTimers()
})

const fail = () => Promise.reject(new Error('down'))
const passRounds = (count: number) => vi.advanceTimersByTimeAsync(count * 1000)

/** `probed` has the member's index for each probe. */
function join(
  count: number,
  probe: (index: number) => Promise<unknown>,
  { backend = {}, fault = 'down', isReady = true } = {},
) {
  const probed: number[] = []
  const members = Array.from({ length: count }, (_, index) =>
    joinProbeGroup(backend, fault, {
      isReady: () => isReady,
      probe() {
        probed.push(index)
        return probe(index)
      },
    }),
  )
  return { probed, members }
}

test('an outage costs two probes a second: the newest fault, and the others in turn', async () => {
  const { probed } = join(100, fail)
  await passRounds(10)
  expect(probed).toHaveLength(20)
  expect(probed.filter((index) => index === 99)).toHaveLength(10)
  expect(new Set(probed).size).toBe(11)
})

test('each success starts 16 more probes, so a recovery takes one round', async () => {
  const one = join(100, async (index) => index === 99 || fail())
  const all = join(100, async () => {})
  await passRounds(1)
  expect([one.probed.length, all.probed.length, new Set(all.probed).size]).toEqual([18, 100, 100])
})

test('a silent probe is not repeated, and delays no other', async () => {
  const { probed } = join(5, () => new Promise(() => {}))
  await passRounds(3)
  expect(probed.sort()).toEqual([0, 1, 2, 3, 4])
})

test('no turn is lost to another backend, another fault or a member that is not ready', async () => {
  const backend = {}
  const { probed } = join(2, fail, { backend })
  for (const options of [{}, { backend, fault: 'denied' }, { backend, isReady: false }])
    join(10, fail, options)
  await passRounds(1)
  expect(probed).toEqual([1, 0])
})

test('a group is crowded if a round cannot probe every member', () => {
  expect([2, 3].map((count) => join(count, fail).members[0]?.isCrowded())).toEqual([false, true])
})

test('members that leave during a round are not probed, and the last one stops the timer', async () => {
  const { probed, members } = join(5, async () => {
    for (const member of members.slice(1)) member.leave()
  })
  await passRounds(1)
  expect(probed).toEqual([4, 0])
  members[0]?.leave()
  expect(vi.getTimerCount()).toBe(0)
})

test('those who stay in a group share its probes with those who join later', async () => {
  const backend = {}
  const first = join(3, fail, { backend })
  first.members[0]?.leave()
  const later = join(3, fail, { backend })
  await passRounds(1)
  expect([...first.probed, ...later.probed]).toHaveLength(2)
})
