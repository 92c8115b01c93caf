import { expect, it, onTestFinished } from 'vitest'
import { EventBus } from '../../../src/index.ts'
import { SessionRegistry, type SessionRegistryOptions } from '../../../src/server/session/index.ts'
import { nested, suggestionsOf } from '../../support/session/input.ts'
import { flushed } from '../../support/session/session.ts'
import { until } from '../../support/until.ts'

function sessions(options: SessionRegistryOptions = {}) {
  const registry = new SessionRegistry(options)
  onTestFinished(() => registry.closeAll())
  return (more: object = {}) => registry.create({ id: `${registry.size}`, bus: new EventBus(), ...more })
}

function transport(sent: unknown[] = []) {
  return {
    send: (message: unknown) => void sent.push(message),
    close() {},
    isClosed: false,
    closed: new Promise<void>(() => {}),
  }
}

it.each([513, 100_000])('a reply nested %d levels deep throws, and the session survives', (depth) => {
  const session = sessions()()
  expect(() => session.reply(nested(depth))).toThrow(
    expect.objectContaining({ name: 'TypeError', code: 'too_deep' }),
  )
  expect(session.reply(nested(512))).toBe(true)
})

it("a refused reply evicts none of another session's", async () => {
  const create = sessions({ maxReplyBytes: 100 })
  const session = create()
  const sent: unknown[] = []
  session.attach(transport(sent))
  session.reply('kept')
  await until(() => sent.includes('kept'))
  expect(create().reply('x'.repeat(200))).toBe(false)
  sent.length = 0
  session.attach(transport(sent), { lastEventId: 0 })
  await until(() => sent.includes('kept'))
})

it('with closeLargest, a full budget closes the session with the most unsent replies', () => {
  const create = sessions({ maxReplyBytes: 100, closeLargest: true })
  const [small, largest, tooLarge, next] = [create(), create(), create(), create()]
  small.reply('x'.repeat(10))
  largest.reply('x'.repeat(80))
  expect(tooLarge.reply('x'.repeat(90))).toBe(false)
  expect(largest.state).not.toBe('closed')
  expect(next.reply('x'.repeat(20))).toBe(true)
  expect([small, largest].map(({ state }) => state === 'closed')).toEqual([false, true])
})

it.each([
  ['fits', 8, {}, []],
  ['exceeds its own `maxReplies`', 20, { maxReplies: 1 }, ['own']],
  ['exceeds its own `maxReplyBytes`', 20, { maxReplyBytes: 21 }, ['own']],
  ['just fits its own limits', 20, { maxReplies: 2, maxReplyBytes: 22 }, ['largest']],
  ['replaces a sent reply', 20, { maxReplies: 1 }, ['largest']],
  ['is for a closed session', 20, {}, ['own']],
])('closeLargest closes no session in vain for a reply that %s', async (name, size, limits, closed) => {
  const create = sessions({ maxReplyBytes: 100, closeLargest: true })
  const all = { largest: create(), small: create(), own: create({ limits }) }
  all.own.reply('')
  all.largest.reply('x'.repeat(78))
  all.small.reply('x'.repeat(8))
  if (name.includes('sent')) all.own.attach(transport())
  if (name.includes('closed')) all.own.close()
  await flushed()
  all.own.reply('x'.repeat(size - 2))
  expect(Object.entries(all).flatMap(([key, { state }]) => (state === 'closed' ? key : []))).toEqual(closed)
})

it('warns of misspelled options', () => {
  const suggestions = suggestionsOf(() => {
    const create = sessions({ maxSession: 1 } as object)
    create({ grace: 1, limits: { maxReplys: 1 } }).attach(transport(), { lastEventID: 0 } as object)
  })
  expect(suggestions).toEqual(['maxSessions', 'graceMs', 'maxReplies', 'lastEventId'])
})
