/** Tested directly, since a stream waits for its turn only under load. */

import { describe, expect, it } from 'vitest'
import { partsOf, SLICE_BYTES } from '../../../src/server/stream/chunk.ts'
import { PostponedWrites } from '../../../src/server/stream/postponed-writes.ts'

/** A slice for each letter. */
const large = (letters: string) =>
  Buffer.concat([...letters].map((letter) => Buffer.alloc(SLICE_BYTES, letter)))

/** `written` has the first letter of each part that the sink got. `onWrite` returns whether the sink takes more. */
function open(onWrite: (writes: PostponedWrites) => boolean) {
  const written: string[] = []
  const writes: PostponedWrites = new PostponedWrites({
    run() {},
    writeNow(chunk) {
      const isReady = onWrite(writes)
      for (const part of partsOf(chunk)) written.push(String.fromCharCode(part[0] as number))
      return isReady
    },
  })
  writes.onSinkReady()
  return { writes, written }
}

it.each(['c', 'cd'])('postponed chunks precede one that is too large to wait (%s)', (letters) => {
  const { writes, written } = open(() => true)
  writes.isInLine = true
  for (const letter of 'ab') writes.send(Buffer.from(letter))
  expect(written).toEqual([])
  writes.send(large(letters))
  expect(written).toEqual(['a', 'b', ...letters])
})

it('a sink that becomes ready during its own write is not waited for', () => {
  const { writes } = open((writes) => Boolean(writes.onSinkReady()))
  writes.send(Buffer.from('a'))
  expect(writes.hasRoom).toBe(true)
})

describe('the slices of a large chunk', () => {
  it('wait for a slow client one by one, ahead of later chunks', () => {
    const { writes, written } = open(() => false)
    writes.send(large('abc'))
    writes.send(Buffer.from('d'))
    for (const expected of ['a', 'ab', 'abc', 'abcd']) {
      expect([written.join(''), writes.hasRoom]).toEqual([expected, false])
      writes.onSinkReady()
    }
    expect([writes.heldBytes, writes.hasRoom]).toEqual([0, true])
  })

  it('are all written by a flush', () => {
    const { writes, written } = open(() => false)
    writes.send(large('abc'))
    writes.flush()
    expect(written).toEqual([...'abc'])
  })

  it('stay in order if each write flushes first, as that of a Node response does', () => {
    const { writes, written } = open((writes) => {
      writes.flush()
      return true
    })
    writes.send(large('abc'))
    expect(written).toEqual([...'abc'])
  })
})

describe('a stream that waits for its turn', () => {
  it('holds no more than 256 KiB', () => {
    const { writes, written } = open(() => true)
    writes.isInLine = true
    for (const letter of 'abcdefgh') {
      writes.send(Buffer.alloc(100_000, letter))
      expect(writes.heldBytes).toBeLessThanOrEqual(2 ** 18)
    }
    writes.onTurn()
    expect([written.join(''), writes.heldBytes]).toEqual(['abcdefgh', 0])
  })

  it('writes what came while its sink was busy as soon as that is ready', () => {
    const { writes, written } = open(() => false)
    writes.isInLine = true
    writes.send({ parts: [Buffer.from('a'), Buffer.from('b')], length: 2 })
    writes.onTurn()
    expect([written.join(''), writes.hasRoom]).toEqual(['ab', true])
    writes.send(Buffer.from('c'))
    writes.onTurn()
    expect(written.join('')).toBe('ab')
    writes.onSinkReady()
    expect(written.join('')).toBe('abc')
  })

  it.each(['a flush', 'the limit'])('has backpressure once %s adds to a sink that is still busy', (cause) => {
    const { writes } = open(() => false)
    writes.isInLine = true
    writes.send(Buffer.from('a'))
    writes.onTurn()
    writes.send(Buffer.from('b'))
    if (cause === 'a flush') writes.flush()
    else writes.send(large('c'))
    expect(writes.hasRoom).toBe(false)
  })

  it('does not blame its client for a write that the limit forces', () => {
    const { writes } = open(() => false)
    writes.isInLine = true
    writes.send(Buffer.from('a'))
    writes.send(large('b'))
    expect(writes.hasRoom).toBe(true)
  })
})
