/** What `user` adds to opening a stream, and what a disconnect costs beside the streams of other users. */

import { setImmediate as nextTurn } from 'node:timers/promises'
import { disconnectUser, EventBus } from '../dist/index.js'
import { sseResponse } from '../dist/web.js'
import { fail } from './harness/tools.mjs'

const COUNT = 1000

const few = { name: '100 other users', others: 100 }
const many = { name: '10,000 other users', others: 10_000 }
const opening = { unit: 'µs', pick: ({ openUs }) => openUs }

export default {
  section: 'Users',
  sampling: { rounds: 3, warmups: 4, samples: 7 },
  prepare,
  rows: [
    {
      title: 'Opening a stream with `user`, beside 10,000 others',
      ...opening,
      subject: many,
      baselines: [few, { name: 'Without `user`', others: 10_000, isPublic: true }],
    },
    {
      title: '`disconnectUser` for a user with one stream',
      unit: 'µs',
      pick: ({ disconnectUs }) => disconnectUs,
      subject: many,
      baselines: [few],
    },
  ],
}

async function prepare({ others, isPublic }) {
  const bus = new EventBus({ maxSubscribers: others + COUNT })
  let lastUser = 0
  function open() {
    const user = ++lastUser
    const options = { maxDurationMs: 3_600_000, ...(!isPublic && { user }) }
    const reader = sseResponse(bus, new Request('http://127.0.0.1/'), options).body.getReader()
    void reader.read()
    return { user, reader }
  }
  const streamsOfOthers = Array.from({ length: others }, open)

  return {
    async sample() {
      const start = performance.now()
      const streams = Array.from({ length: COUNT }, open)
      await nextTurn()
      const opened = performance.now()
      for (const { user, reader } of streams) void (isPublic ? reader.cancel() : disconnectUser(user))
      await nextTurn()
      const disconnected = performance.now()
      if (bus.subscriberCount !== streamsOfOthers.length) fail('the wrong streams have ended')
      return {
        openUs: ((opened - start) * 1000) / COUNT,
        disconnectUs: ((disconnected - opened) * 1000) / COUNT,
      }
    },
  }
}
