import { expect, test } from 'vitest'
import { EventBus } from '../../../src/index.ts'
import { type ChannelResolver, channelsResponse } from '../../../src/server/web/index.ts'
import { Watched } from '../../support/garbage.ts'
import { hops } from '../../support/until.ts'

const bus = new EventBus()
const forever = new Promise<never>(() => {})
const loading = { ready: forever, value: 0, lastEventId: 0, epoch: bus.epoch }

test.each<[string, ChannelResolver]>([
  ['resolver', () => forever],
  ['bus', () => ({ bus: forever })],
  ['snapshot', () => ({ bus, snapshot: () => forever })],
  ['projection', () => ({ bus, snapshot: loading })],
])('a request that has ended is not kept by a %s that is pending forever', async (_, resolve) => {
  const watched = new Watched()
  const visit = async () => {
    const user = watched.payload()
    const request = new Request('http://test/?channels=[["a"],["b"]]')
    const { body } = await channelsResponse(resolve, request, { onError: () => user })
    const reader = (body as ReadableStream).getReader()
    for (let n = 0; n < 4; n++) void reader.read()
    await hops(50)
    await reader.cancel()
  }
  for (let n = 0; n < 3; n++) await visit()
  expect([await watched.alive(), bus.subscriberCount]).toEqual([[], 0])
})
