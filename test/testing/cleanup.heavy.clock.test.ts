import express from 'express'
import { expect, test, vi } from 'vitest'
import { serveSse } from '../../src/server/node/index.ts'
import { checkEndpoint } from '../../src/testing/index.ts'
import { PROPERTY_TIMEOUT, runs } from '../support/runs.ts'

vi.setConfig({ testTimeout: PROPERTY_TIMEOUT })

test('a check of a Node handler opens no socket, and closes every request before it returns', async () => {
  const countSockets = () => process.getActiveResourcesInfo().filter((name) => name.startsWith('TCP')).length
  const sockets = new Set([countSockets()])
  const intervals = vi.spyOn(globalThis, 'setInterval')
  const cleared = vi.spyOn(globalThis, 'clearInterval')
  await checkEndpoint(
    (bus) =>
      express().get('/events', (req, res) => {
        sockets.add(countSockets())
        const heartbeat = setInterval(() => res.write(':\n\n'), 60_000)
        req.on('close', () => clearInterval(heartbeat))
        return serveSse(bus, req, res)
      }),
    { ...runs(10), timeout: 10_000 },
  )
  expect(sockets.size).toBe(1)
  expect(intervals).toHaveBeenCalled()
  expect(cleared).toHaveBeenCalledTimes(intervals.mock.calls.length)
})
