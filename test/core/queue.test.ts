import { describe, expect, it, vi } from 'vitest'
import { BoundedAsyncQueue } from '../../src/index.ts'
import { range } from '../support/bus/frames.ts'
import { drained, settled } from '../support/bus/reading.ts'

const queueOf = (maxSize = 4, maxBytes?: number) =>
  new BoundedAsyncQueue<string>(maxBytes === undefined ? { maxSize } : { maxSize, maxBytes })

const valuesOf = async (queue: BoundedAsyncQueue<string>) => (await drained(queue)).values

it('forcePushAll names its argument also if that is missing', () => {
  expect(() => queueOf().forcePushAll(undefined as never)).toThrow('values must be iterable')
})

describe('push', () => {
  it('counts a single byte', () => {
    const queue = queueOf(9, 1)
    expect([queue.push('a', 1), queue.push('b', 1)]).toEqual([true, false])
  })

  it.each([5n, '5'])('counts bytes from an untyped caller by their value: %o', (bytes) => {
    const queue = queueOf(9, 100)
    expect([queue.push('a', bytes as never), queue.bytes]).toEqual([true, 5])
  })

  it('counts negative bytes as 0: they make no room', async () => {
    const queue = queueOf(9, 100)
    expect([queue.push('a', 60), queue.push('b', -50), queue.bytes]).toEqual([true, true, 60])
    expect([queue.push('c', 50), queue.size]).toEqual([false, 2])
    expect(await valuesOf(queue)).toEqual(['a', 'b'])
    expect(queue.bytes).toBe(0)
  })

  it('counts 0 bytes where no live value is left, also with sizes that do not add up', () => {
    const queue = queueOf(9, 100)
    for (const bytes of [0.1, 0.2, 0.3]) queue.push('a', bytes)
    queue.forcePush('f')
    for (let i = 0; i < 3; i++) queue.tryNext()
    expect([queue.size, queue.bytes]).toEqual([0, 0])
  })

  it('takes any value, undefined included', async () => {
    const queue = new BoundedAsyncQueue<unknown>({ maxSize: 9 })
    const values = [undefined, null, 0, '', Number.NaN, false]
    for (const value of values) expect(queue.push(value)).toBe(true)
    expect((await drained(queue)).values).toEqual(values)
  })
})

describe('next', () => {
  it('works with for await, and break ends the queue', async () => {
    const queue = queueOf()
    queue.push('a')
    queue.push('b')
    const seen: string[] = []
    for await (const value of queue) {
      seen.push(value)
      break
    }
    expect([seen, queue.closed, queue.size, queue.push('c')]).toEqual([['a'], true, 0, false])
  })

  it('goes on in order through growth and wrap-around', async () => {
    const queue = new BoundedAsyncQueue<number>({ maxSize: 1000 })
    let written = 0
    let read = 0
    for (const [writes, reads] of [
      [5, 3],
      [20, 10],
      [300, 250],
      [700, 100],
      [3, 600],
      [9, 74],
    ] as const) {
      for (let i = 0; i < writes; i++) expect(queue.push(written++)).toBe(true)
      for (let i = 0; i < reads; i++) expect((await queue.next()).value).toBe(read++)
      expect(queue.size).toBe(written - read)
    }
    expect(written - read).toBe(0)
  })
})

describe('nextBatch', () => {
  it('gives a value whose bytes vanish in a sum as itself', async () => {
    const queue = queueOf()
    queue.push('a', 0.1)
    queue.push('b', 5e-324)
    expect(await queue.next()).toEqual({ value: 'a', done: false })
    expect(await queue.nextBatch()).toEqual({ value: ['b'], done: false })
  })

  it('is done after the end, never empty', async () => {
    const queue = queueOf()
    queue.push('a')
    queue.close()
    expect(await queue.nextBatch()).toEqual({ value: ['a'], done: false })
    expect(await queue.nextBatch()).toEqual({ value: undefined, done: true })
  })
})

describe('return', () => {
  it('settles at once, drops what is queued and ends every read that waits', async () => {
    const queue = queueOf()
    const next = queue.next()
    expect(await settled(queue.return())).toEqual({ value: { value: undefined, done: true } })
    expect(await next).toEqual({ value: undefined, done: true })
    const full = queueOf()
    full.push('a')
    await full.return()
    expect([full.closed, full.size, full.push('b')]).toEqual([true, 0, false])
    expect(await full.next()).toEqual({ value: undefined, done: true })
  })
})

describe('forcePushAll', () => {
  it('is pulled as the consumer reads, never ahead', async () => {
    const queue = queueOf()
    const pulled: number[] = []
    queue.forcePushAll(
      (function* () {
        for (const n of [1, 2, 3]) {
          pulled.push(n)
          yield `f${n}`
        }
      })(),
    )
    expect(pulled).toEqual([])
    await queue.next()
    expect(pulled).toEqual([1])
    await queue.next()
    expect(pulled).toEqual([1, 2])
  })

  it('may be endless', async () => {
    const queue = queueOf()
    queue.forcePushAll(
      (function* () {
        for (let n = 0; ; n++) yield `f${n}`
      })(),
    )
    for (const n of range(0, 99)) expect((await queue.next()).value).toBe(`f${n}`)
    await queue.return()
    expect(await queue.next()).toEqual({ value: undefined, done: true })
  })

  it('that throws reaches a reader who waits, and one of batches, who loses nothing', async () => {
    const error = new Error('run')
    const failing = function* () {
      yield 'f1'
      throw error
    }
    const waited = queueOf()
    const reads = [waited.next(), waited.next()] as const
    waited.forcePushAll(failing())
    expect((await reads[0]).value).toBe('f1')
    await expect(reads[1]).rejects.toBe(error)

    const batched = queueOf()
    batched.forcePushAll(failing())
    batched.push('a')
    const seen: unknown[] = []
    for (let i = 0; i < 3; i++) {
      await batched.nextBatch().then(
        (result) => seen.push(...(result.value ?? [])),
        (caught) => seen.push(caught),
      )
      if (seen.length === 3) break
    }
    expect(seen).toEqual(['f1', error, 'a'])
  })

  it.each(['return', 'close'] as const)('a run that is dropped half-read by %s() is told', async (way) => {
    const cleanedUp = vi.fn()
    const queue = queueOf()
    queue.forcePushAll(
      (function* () {
        try {
          yield 'f1'
          yield 'f2'
        } finally {
          cleanedUp()
        }
      })(),
    )
    await queue.next()
    if (way === 'return') await queue.return()
    else queue.close({ drain: false })
    expect(cleanedUp).toHaveBeenCalledTimes(1)
  })
})

describe('a run that throws inside a batch', () => {
  it('leaves the queue as it was: the error and what is behind it are read one by one', async () => {
    const error = new Error('run')
    const queue = queueOf(4, 100)
    queue.forcePushAll(
      (function* () {
        yield 'f1'
        throw error
      })(),
    )
    queue.push('a')
    queue.push('b', 60)
    expect((await queue.nextBatch()).value).toEqual(['f1'])
    expect([queue.size, queue.bytes]).toEqual([2, 60])
    await expect(queue.next()).rejects.toBe(error)
    expect((await queue.next()).value).toBe('a')
    expect(queue.tryNext()).toBe('b')
    queue.push('c')
    expect((await queue.nextBatch()).value).toEqual(['c'])
    expect([queue.size, queue.bytes, queue.tryNext()]).toEqual([0, 0, undefined])
  })
})

describe('a run that uses the queue it stands in', () => {
  it('may push and read: nothing is lost or doubled', async () => {
    const queue = queueOf(10)
    const inner: Promise<IteratorResult<string, unknown>>[] = []
    queue.forcePushAll(
      (function* () {
        queue.push('pushed')
        inner.push(queue.next())
        yield 'f1'
        yield 'f2'
      })(),
    )
    expect((await queue.next()).value).toBe('f1')
    expect((await inner[0])?.value).toBe('f2')
    expect(await valuesOf(queue)).toEqual(['pushed'])
  })

  it('may close it', async () => {
    for (const drain of [true, false]) {
      const queue = queueOf(10)
      queue.forcePushAll(
        (function* () {
          yield 'f1'
          queue.close({ drain })
          yield 'f2'
        })(),
      )
      queue.push('a')
      expect(await drained(queue)).toEqual({ values: drain ? ['f1', 'f2', 'a'] : ['f1'], ended: true })
      expect([queue.size, queue.bytes]).toEqual([0, 0])
    }
  })

  it('answers the reads that its iterator makes after the one under way, in their order', async () => {
    const queue = queueOf()
    const later: Promise<IteratorResult<string>>[] = []
    queue.forcePushAll(
      (function* () {
        later.push(queue.next(), queue.next())
        for (const value of ['b', 'c']) queue.push(value)
        yield 'a'
      })(),
    )
    expect((await queue.next()).value).toBe('a')
    expect((await Promise.all(later)).map(({ value }) => value)).toEqual(['b', 'c'])
  })
})

it('an empty queue takes one value of any size', () => {
  const queue = queueOf(4, 10)
  expect([queue.push('huge', 11), queue.push('tiny', 0), queue.bytes]).toEqual([true, false, 11])
})

it('a closed queue takes nothing, even by force', async () => {
  const queue = queueOf()
  queue.push('before')
  queue.close()
  queue.push('pushed')
  queue.forcePush('forced')
  queue.forcePushAll(['all'])
  expect(await drained(queue)).toEqual({ values: ['before'], ended: true })
})

it('discarding the entries also discards an error that no read has got', async () => {
  const queue = queueOf()
  queue.forcePushAll(
    (function* () {
      yield 'first'
      throw new Error('failed')
    })(),
  )
  expect((await queue.nextBatch()).value).toEqual(['first'])
  queue.close({ drain: false })
  expect(await queue.next()).toEqual({ value: undefined, done: true })
})
