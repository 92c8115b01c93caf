/* The rules for `storedHandler`, and for deploys that change a pattern. Their clocks are in test/extensions/router. */

import { describe, expect, it } from 'vitest'
import { storedHandler } from '../../src/extensions/router/index.ts'
import { SlowHandler } from '../support/router/router.ts'
import { until } from '../support/until.ts'
import { publishTypes, record, type StartStoredSite, work } from './stored-site.ts'
import { publish } from './world.ts'

export function storedOperator(start: StartStoredSite): void {
  async function withOperator() {
    const { open } = await start()
    const [bus, other] = [await open(), await open()]
    return { open, bus, other, mails: storedHandler(other, 'mails') }
  }

  describe('an operator', () => {
    it('sees a failing event, also on a read-only bus, and skips it', async () => {
      const { open, bus, mails } = await withOperator()
      await publish(bus, 3)
      const bounce = () => Promise.reject(Object.assign(new Error('ada bounces'), { code: 'EBOUNCE' }))
      const { got, done } = record(bus, { type: 'tick' }, ({ id }) => id === 2 && bounce())
      await expect.poll(storedHandler(await open({ readOnly: true }), 'mails').status).toEqual({
        position: 1,
        pending: [
          {
            id: 2,
            event: expect.objectContaining({ id: 2, type: 'tick' }),
            attempts: expect.any(Number),
            error: 'EBOUNCE',
          },
        ],
        patterns: [{ pattern: { type: 'tick' }, passedId: 2 }],
      })
      expect([await mails.skip(3), await mails.skip(2)]).toEqual([false, true])
      await done()
      expect([new Set(got), (await mails.status())?.position]).toEqual([new Set([1, 2, 3]), 3])
    })

    it('aborts a running call with a skip', async () => {
      const { bus, mails } = await withOperator()
      await publish(bus, 2)
      const slow = new SlowHandler()
      const { got, errors, done } = record(
        bus,
        {},
        (event, context) => event.id === 1 && slow.handle(event, context),
      )
      await until(() => slow.calls.length === 1)
      await mails.skip(1)
      await until(() => slow.call(1).context.signal.aborted)
      await slow.finish(1)
      await done()
      expect([got, errors]).toEqual([[1, 2], []])
    })

    it('replays for an idle replica in a quiet log', async () => {
      const { bus, mails } = await withOperator()
      await publish(bus, 3)
      const { got, done } = record(bus)
      await done()
      await mails.seek(1)
      await until(() => got.length === 5)
      expect(got).toEqual([1, 2, 3, 2, 3])
    })

    it('releases the backlog of a stopped handler with a seek', async () => {
      const { bus, other, mails } = await withOperator()
      await work(bus)
      await publish(bus, 3)
      await mails.seek(2)
      await other.trim(2)
      expect(await work(bus)).toEqual([3])
    })

    it('removes a name only once no replica runs it, even an idle one', async () => {
      const { bus, other, mails } = await withOperator()
      const { handler, done } = record(bus)
      await done()
      await expect(mails.remove()).rejects.toMatchObject({ code: 'handler_running' })
      await handler.close()
      await publish(bus, 2)
      expect([await mails.remove(), await mails.remove(), await mails.status()]).toEqual([true, false, null])
      await other.trim()
      expect(await work(bus, { lastEventId: 1 })).toEqual([{ from: 2, to: 2 }])
    })
  })

  describe('a deploy', () => {
    it('gives a new pattern the events from its start on, although a busy replica passes them first', async () => {
      const { bus, other } = await withOperator()
      await publishTypes(bus, 'refunded')
      await work(bus, { type: 'placed' })
      const old = record(bus, { type: 'placed' })
      await old.done()
      await other.catchUp?.()
      const wide = record(other, { type: '*' })
      const closing = wide.handler.close()
      await publishTypes(bus, 'refunded', 'placed', 'refunded', 'placed')
      await Promise.all([closing, old.handler.close()])
      const rest = await work(other, { type: '*' })
      expect([...old.got, ...wide.got, ...rest].sort()).toEqual([2, 3, 4, 5])
    })

    it('keeps what a rollback has left for the repaired release', async () => {
      const { bus } = await withOperator()
      for (const type of ['placed', '(placed|refunded)']) await work(bus, { type })
      await publishTypes(bus, 'refunded', 'placed', 'shipped')
      expect([await work(bus, { type: 'placed' }), await work(bus, { type: '*' })]).toEqual([[2], [1]])
    })
  })
}
