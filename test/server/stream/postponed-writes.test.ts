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
