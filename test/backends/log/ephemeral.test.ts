import { describe, expect, test, vi } from 'vitest'
import { failure, holdReply, open, QuietServer, settle, TICK } from './scripted-log.ts'

async function listening(...args: Parameters<typeof open>) {
  const opened = await open(...args)
  const onEphemeral = vi.fn()
  opened.bus.subscribe({ onEphemeral })
  return { ...opened, onEphemeral }
}

describe('an ephemeral event', () => {
  test('reaches its own bus and the others once', async () => {
    const server = new QuietServer()
    const [sender, other] = [await listening({}, server), await listening({}, server)]
    const event = sender.bus.publishEphemeral({ type: 'typing', data: 'a b' })
    await settle()
    expect([sender.onEphemeral.mock.calls, other.onEphemeral.mock.calls]).toEqual([[[event]], [[event]]])
  })

  test('stays in its process if the driver cannot broadcast', async () => {
    const driver = { broadcast: undefined, classify: () => 'fatal' }
    const { bus, onEphemeral, reports } = await listening({}, new QuietServer(), driver)
    bus.publishEphemeral(TICK)
    await settle()
    expect([onEphemeral.mock.calls.length, reports]).toEqual([1, []])
  })

  test('is not sent during an outage, nor after it', async () => {
    const { bus, log, server, onEphemeral } = await listening()
    server.kill()
    bus.publishEphemeral(TICK)
    server.up()
    await settle()
    expect([onEphemeral.mock.calls.length, log.broadcast.mock.calls]).toEqual([1, []])
  })

  test('is not sent if it is invalid', async () => {
    const { bus, log } = await open()
    expect(bus.publishEphemeral({ type: '' })).toBeUndefined()
    await settle()
    expect(log.broadcast).not.toHaveBeenCalled()
  })

  test.each([undefined, failure('unknown')])(
    'is not sent while more than 1 MiB is pending, until that settles (%s)',
    async (error) => {
      const { bus, log } = await open()
      const { calls } = log.broadcast.mock
      bus.publishEphemeral({ type: 'tick', data: '' })
      await settle()
      const overhead = calls[0]?.[0].length as number
      const send = (length: number) =>
        bus.publishEphemeral({ type: 'tick', data: 'x'.repeat(length - overhead) })
      for (const [extra, count] of [
        [0, 33],
        [1, 32],
      ] as const) {
        const before = calls.length
        const replies = Array.from({ length: count }, () => holdReply(log.broadcast))
        for (let n = 0; n < 31; n++) send(2 ** 15)
        send(2 ** 15 + extra)
        send(overhead)
        send(overhead)
        expect(calls.length - before).toBe(count)
        await Promise.all(replies.map((reply) => reply(error)))
      }
    },
  )

  test('that the backend refuses is reported once, and one that is lost not at all', async () => {
    const { bus, log, reports } = await open()
    const error = failure('fatal')
    log.broadcast.mockRejectedValueOnce(failure('unknown')).mockRejectedValue(error)
    for (const type of ['lost', 'refused', 'again']) bus.publishEphemeral({ type })
    await settle()
    expect(reports).toEqual([{ type: 'event_rejected', reason: 'not_stored', eventType: 'refused', error }])
    expect(log.broadcast).toHaveBeenCalledTimes(3)
  })
})

test.each(['', 'other {', 'other null', 'other {"type":""}', 'other {"type":"replay_complete"}', null])(
  'the broadcast %j of another program is ignored',
  async (message) => {
    const { follower, onEphemeral, reports } = await listening()
    follower.onBroadcast(message as string)
    expect([onEphemeral.mock.calls, reports]).toEqual([[], []])
  },
)
