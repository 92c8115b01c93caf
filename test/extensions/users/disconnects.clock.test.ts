import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { disconnectUser, EventBus, shareDisconnects, userSignal } from '../../../src/index.ts'
import { range } from '../../support/bus/frames.ts'
import { pass } from '../../support/clock.ts'
import { fakeClock } from '../../support/http/surfaces.ts'
import { newUser } from '../../support/users.ts'

const INVALID = expect.objectContaining({ code: 'invalid_argument' })

describe('userSignal', () => {
  test("aborts at its user's disconnect, and then leaves no timer", () => {
    const clock = fakeClock()
    const user = newUser()
    const signals = [userSignal(user), userSignal(user), userSignal(newUser())]
    void disconnectUser(user)
    expect([signals.map(({ aborted }) => aborted), clock.timers]).toEqual([[true, true, false], 1])
  })

  test.each([
    [undefined, 45_000, 54_000],
    [200_000, 150_000, 180_000],
  ])('with a limit of %s aborts between %i and %i ms', async (limit, earliest, latest) => {
    fakeClock()
    const signals = range(1, 20).map(() => userSignal(newUser(), limit))
    await pass(earliest - 1)
    expect(signals.some(({ aborted }) => aborted)).toBe(false)
    await pass(latest - earliest + 1)
    expect(signals.every(({ aborted }) => aborted)).toBe(true)
  })

  test('that is taken just after a disconnect starts unaborted, and aborts within two seconds', async () => {
    fakeClock()
    const user = newUser()
    void disconnectUser(user)
    const signal = userSignal(user)
    expect(signal.aborted).toBe(false)
    await pass(2000)
    expect(signal.aborted).toBe(true)
  })

  test('that a listener takes during the disconnect is not ended by it', () => {
    fakeClock()
    const user = newUser()
    const next: AbortSignal[] = []
    userSignal(user).onabort = () => next.push(userSignal(user))
    void disconnectUser(user)
    expect(next.map(({ aborted }) => aborted)).toEqual([false])
  })

  test.each([0, Infinity])('refuses a limit of %d, since it would never be released', (limit) => {
    expect(() => userSignal('ann', limit)).toThrow(INVALID)
  })
})

test.each([null, undefined])('disconnectUser(%s) does nothing', async (nobody) => {
  fakeClock()
  const signal = userSignal(`${nobody}`)
  await disconnectUser(nobody)
  expect(signal.aborted).toBe(false)
})

test('only the last 10,000 disconnects are remembered', async () => {
  fakeClock()
  const users = range(0, 10_000).map(newUser)
  for (const user of users) void disconnectUser(user)
  const signals = users.slice(0, 2).map((user) => userSignal(user))
  await pass(2000)
  expect(signals.map(({ aborted }) => aborted)).toEqual([false, true])
})

test('another copy of the package ends the same connections', async () => {
  fakeClock()
  const user = newUser()
  const signal = userSignal(user)
  vi.resetModules()
  void (await import('../../../src/index.ts')).disconnectUser(user)
  expect(signal.aborted).toBe(true)
})

describe('shareDisconnects', () => {
  function shared(options = {}): EventBus {
    fakeClock()
    const bus = new EventBus(options)
    shareDisconnects(bus)
    onTestFinished(async () => {
      bus.close()
      await Promise.resolve()
    })
    return bus
  }

  test('announces a disconnect once, and ignores its own announcement', async () => {
    const bus = shared()
    shareDisconnects(bus)
    const user = newUser()
    const stored = disconnectUser(user)
    const next = userSignal(user)
    await stored
    await pass(0)
    expect([next.aborted, bus.subscriberCount, bus.lastEventId]).toEqual([false, 1, 1])
  })

  test('ends the connections that another process announces, and no others', async () => {
    const bus = shared()
    const [user, other] = [newUser(), newUser()]
    const signals = [userSignal(user), userSignal(other)]
    bus.publish({ type: 'changed', data: { userId: user } })
    for (const data of [null, { userId: [other] }]) bus.publish({ type: 'changed', data })
    bus.publish({ type: 'another', data: { userId: other } })
    await pass(0)
    expect([signals.map(({ aborted }) => aborted), bus.lastEventId]).toEqual([[true, false], 4])
  })

  test('catches up with a burst, and ends everyone only if it has missed announcements', async () => {
    const bus = shared({ ringSize: 1000 })
    const signal = userSignal(newUser())
    const states = []
    for (const count of [900, 2000]) {
      for (const userId of range(1, count).map(newUser)) bus.publish({ type: 'changed', data: { userId } })
      await pass(0)
      states.push(signal.aborted)
    }
    expect(states).toEqual([false, true])
  })

  test.each([
    ['rejects', () => Promise.reject(new Error('the backend is down'))],
    ['refuses the event', () => undefined],
  ])('ends local connections first, and prints the failure, if the bus %s', async (_, publish) => {
    const bus = shared()
    Object.assign(bus, { publish })
    const print = vi.spyOn(console, 'error').mockImplementation(() => {})
    onTestFinished(() => print.mockRestore())
    const user = newUser()
    const signal = userSignal(user)
    const stored = disconnectUser(user)
    expect(signal.aborted).toBe(true)
    await stored
    expect(`${print.mock.calls}`).toContain('other processes may not learn')
  })

  test('stops announcing once its bus has closed', async () => {
    const bus = shared()
    bus.close()
    await pass(0)
    const publish = vi.spyOn(bus, 'publish')
    await disconnectUser(newUser())
    expect(publish).not.toHaveBeenCalled()
  })
})
