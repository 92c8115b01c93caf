import { expect, it, vi } from 'vitest'
import type { Subscription } from '../../src/index.ts'
import { busWith, publish, publishBytes } from '../support/bus/bus.ts'

const TYPING = { type: 'typing' }

it.each([
  [2, 1],
  [3, 0],
])('with %d of 4 events queued, a subscriber gets %d ephemeral events', (queued, calls) => {
  const bus = busWith(0)
  const onEphemeral = vi.fn()
  bus.subscribe({ maxQueued: 4, warnings: false, onEphemeral })
  publish(bus, queued)
  bus.publishEphemeral(TYPING)
  expect(onEphemeral).toHaveBeenCalledTimes(calls)
})

it.each([
  [299, 1],
  [300, 0],
])('with %d of 400 bytes queued, a subscriber gets %d ephemeral events', (bytes, calls) => {
  const bus = busWith(0, { maxQueuedBytes: 400 })
  const onEphemeral = vi.fn()
  bus.subscribe({ warnings: false, onEphemeral })
  publishBytes(bus, bytes)
  bus.publishEphemeral(TYPING)
  expect(onEphemeral).toHaveBeenCalledTimes(calls)
})

it('a subscriber that an earlier callback has closed is not asked about the ephemeral event', () => {
  const bus = busWith(0)
  const filter = vi.fn(() => true)
  bus.subscribe({ onEphemeral: () => void later.return() })
  const later = bus.subscribe({ filter, onEphemeral() {} })
  bus.publishEphemeral(TYPING)
  expect([later.closed, filter.mock.calls]).toEqual([true, []])
})

it('a subscriber that its own filter closes does not get the ephemeral event', () => {
  const bus = busWith(0)
  const onEphemeral = vi.fn()
  const own: Subscription = bus.subscribe({ filter: () => Boolean(own.return()), onEphemeral })
  bus.publishEphemeral(TYPING)
  expect([own.closed, onEphemeral.mock.calls]).toEqual([true, []])
})
