import { describe, expect, it } from 'vitest'
import { last, publish } from '../../support/log/shared-bus.ts'
import { KEY, node } from '../../support/redis/bus.ts'
import { meddled, operationOf } from '../../support/redis/client.ts'
import { describeOnRedis, sharedRedis } from '../../support/redis/server.ts'

const shared = sharedRedis()

/** Stores one more event, and trims all before it. */
async function trim(): Promise<void> {
  const { id } = last(await publish((await node(shared().url)).bus, 1))
  await shared().call('XTRIM', KEY, 'MINID', `0-${id}`)
}

/** A bus whose first append fails without being sent. `beforeRepeat` gets that request, and runs before the second is sent. */
async function losingFirst(beforeRepeat: (first: string[]) => Promise<unknown>) {
  const appends: string[][] = []
  const client = meddled(
    shared().url,
    async (args, send) => {
      if (operationOf(args) !== 'append') return send(args)
      if (appends.push([...args]) === 1) throw new Error('the socket was closed')
      if (appends.length === 2) await beforeRepeat(appends[0] as string[])
      return send(args)
    },
    () => false,
  )
  return { bus: (await node('', { client })).bus, appends }
}

describeOnRedis('a batch with an unknown outcome is not stored again', () => {
  it('if its first request arrives after the repeat has been trimmed', async () => {
    const { bus, appends } = await losingFirst(async () => {})
    await publish(bus, 1)
    await trim()
    await shared().call(...(appends[0] as string[]))
    expect(await shared().call('XLEN', KEY)).toBe(1)
  })

  describe.each(['open', 'ended'])('in a stream that is trimmed to nothing and %s', (state) => {
    async function trimAll(): Promise<void> {
      const { bus } = await node(shared().url)
      if (state === 'ended') await bus.end()
      await bus.trim()
    }
    const storedEvents = () => shared().call('XRANGE', KEY, '-', '(1-0')

    it('if its first request arrives after the repeat', async () => {
      const { bus, appends } = await losingFirst(async () => {})
      await publish(bus, 1)
      await trimAll()
      expect(await shared().call(...(appends[0] as string[]))).toBe('epoch')
      expect(await storedEvents()).toEqual([])
    })

    it('if its repeat arrives after the first request', async () => {
      const { bus } = await losingFirst((first) =>
        shared()
          .call(...first)
          .then(trimAll),
      )
      const [result] = await Promise.allSettled([bus.publish({ type: 'tick' })])
      expect(result).toMatchObject(
        state === 'open' ? { reason: { code: 'backend_unavailable' } } : { value: undefined },
      )
      expect(await storedEvents()).toEqual([])
    })
  })

  it('if its first request arrives after the repeat has found a duplicate, which is then trimmed', async () => {
    const options = { idempotencyKey: 'a' }
    await (await node(shared().url)).bus.publish({ type: 'paid' }, options)
    const { bus, appends } = await losingFirst(async () => {})
    await Promise.all([bus.publish({ type: 'paid' }, options), bus.publish({ type: 'tick' })])
    await bus.trim(1)
    expect(await shared().call(...(appends[0] as string[]))).toBe('epoch')
    expect(await shared().call('XLEN', KEY)).toBe(1)
  })

  it('but is stored if the stream was empty before it', async () => {
    const other = await node(shared().url)
    await publish(other.bus, 2)
    await other.bus.trim()
    const { bus } = await losingFirst(async () => {})
    expect(await bus.publish({ type: 'tick' })).toMatchObject({ id: 3 })
  })

  it('if its repeat arrives after the first request has been trimmed', async () => {
    const { bus } = await losingFirst((first) =>
      shared()
        .call(...first)
        .then(trim),
    )
    await expect(bus.publish({ type: 'tick' })).rejects.toMatchObject({ code: 'backend_unavailable' })
    expect(await shared().call('XLEN', KEY)).toBe(1)
  })
})
