import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { connectSse, type SseBlock } from '../../../src/client/index.ts'
import { fakeServer } from '../../support/client/server.ts'
import { runs } from '../../support/runs.ts'

const utf8 = (text: string) => new TextEncoder().encode(text)

/** What a client reads of one connection whose body comes in these chunks. */
async function read(
  ...chunks: (string | Uint8Array)[]
): Promise<{ blocks: SseBlock[]; cursor: string | undefined }> {
  const server = fakeServer()
  const stream = connectSse('http://test/', { fetch: server.fetch, maxRetries: 0 })
  const exchange = (await server.latest()).answer()
  for (const chunk of chunks) exchange.send(chunk)
  exchange.end()
  const blocks: SseBlock[] = []
  await expect(
    (async () => {
      for await (const block of stream) blocks.push(block)
    })(),
  ).rejects.toMatchObject({ code: 'sse_http_error', status: 200 })
  return { blocks, cursor: stream.cursor }
}

describe('a block', () => {
  test('has the id of its own line, its event, its data and the cursor', async () => {
    const { blocks, cursor } = await read('id: 7\nevent: tick\ndata: a\ndata:  b\n\ndata: c\n\n')
    expect(blocks).toEqual([
      { id: '7', event: 'tick', data: 'a\n b', cursor: '7' },
      { event: 'message', data: 'c', cursor: '7' },
    ])
    expect(Object.hasOwn(blocks[1] as object, 'id')).toBe(false)
    expect(cursor).toBe('7')
  })

  test('with an id and no data moves the cursor and is not handed out', async () => {
    const { blocks, cursor } = await read('data: a\n\nid: 7\n\ndata: b\n\nid: 8\nevent: x\n\nid: 9\n\n')
    expect(blocks.map(({ data, cursor }) => [data, cursor])).toEqual([
      ['a', undefined],
      ['b', '7'],
    ])
    expect(cursor).toBe('9')
  })

  test('that is a cursor block moves the cursor and is not handed out', async () => {
    const { blocks, cursor } = await read('id: e:3\nevent: cursor\ndata:\n\n')
    expect(blocks).toEqual([])
    expect(cursor).toBe('e:3')
  })

  test('of a stranger that is named cursor is handed out where it has data, or no id', async () => {
    const { blocks } = await read('id: 1\nevent: cursor\ndata: x\n\nevent: cursor\ndata:\n\n')
    expect(blocks).toEqual([
      { id: '1', event: 'cursor', data: 'x', cursor: '1' },
      { event: 'cursor', data: '', cursor: '1' },
    ])
  })

  test('with an empty data line is handed out', async () => {
    expect((await read('id: 1\ndata:\n\n')).blocks).toEqual([
      { id: '1', event: 'message', data: '', cursor: '1' },
    ])
  })

  test('whose id holds NUL keeps the cursor', async () => {
    const { blocks, cursor } = await read('id: 1\ndata: a\n\nid: 2\0\ndata: b\n\n')
    expect(blocks.map((block) => block.id)).toEqual(['1', undefined])
    expect(cursor).toBe('1')
  })

  test('whose id is empty clears the cursor', async () => {
    const { blocks, cursor } = await read('id: 1\ndata: a\n\nid\ndata: b\n\n')
    expect(blocks.map((block) => block.cursor)).toEqual(['1', undefined])
    expect(cursor).toBeUndefined()
  })

  test('that the end of the response cuts off is dropped, its id too', async () => {
    const { blocks, cursor } = await read('id: 1\ndata: a\n\nid: 2\ndata: b\n')
    expect(blocks.map((block) => block.data)).toEqual(['a'])
    expect(cursor).toBe('1')
  })

  test('loses one byte order mark at the start of the stream and keeps the others', async () => {
    const mark = '\ufeff'
    expect((await read(`${mark}data: a\n\n${mark}data: b\n\n`)).blocks.map((block) => block.data)).toEqual([
      'a',
    ])
    expect(
      (await read(`${mark}${mark}data: a\n\ndata: ${mark}b\n\n`)).blocks.map((block) => block.data),
    ).toEqual([`${mark}b`])
  })

  test('that ends with CR is handed out before the next byte comes', async () => {
    const server = fakeServer()
    const stream = connectSse('http://test/', { fetch: server.fetch })
    ;(await server.latest()).answer('data: a\r\r')
    expect(await stream.next()).toMatchObject({ value: { data: 'a' } })
    stream.close()
  })

  test.each([
    ['ArrayBuffer', (bytes: Uint8Array) => bytes.buffer],
    ['DataView', (bytes: Uint8Array) => new DataView(bytes.buffer)],
  ])('may come as whatever a decoder takes: %s', async (_name, chunkOf) => {
    const body = new ReadableStream({
      start(controller) {
        controller.enqueue(chunkOf(utf8('data: ä\n\n')))
        controller.close()
      },
    })
    const headers = { 'content-type': 'text/event-stream' }
    const response = { ok: true, status: 200, url: '', headers: new Headers(headers), body }
    const stream = connectSse('http://test/', { fetch: async () => response as unknown as Response })
    expect((await stream.next()).value).toMatchObject({ data: 'ä' })
    stream.close()
  })
})

/** In two chunks, in two with an empty one between them, and byte by byte. */
async function expectAtEveryCut(bytes: Uint8Array, whole: Awaited<ReturnType<typeof read>>): Promise<void> {
  for (let cut = 1; cut < bytes.length; cut++) {
    const [head, tail] = [bytes.slice(0, cut), bytes.slice(cut)]
    expect(await read(head, tail), `cut at ${cut}`).toEqual(whole)
    expect(await read(head, new Uint8Array(0), tail), `cut at ${cut}`).toEqual(whole)
  }
  expect(await read(...Array.from(bytes, (byte) => Uint8Array.of(byte)))).toEqual(whole)
}

describe('the same stream', () => {
  test('keeps a character that is cut after the byte 0x80', async () => {
    const bytes = utf8('data: …\n\n')
    expect((await read(bytes.slice(0, 8), bytes.slice(8))).blocks).toMatchObject([{ data: '…' }])
  })

  const text = [
    '\ufeffretry: 5000\r\n: comment — with dash\r\n\r\n',
    'id: e:1\r\nevent: tick\r\ndata: grüße 🎈\r\ndata: second\r\n\r\n',
    'id: e:2\rdata: cr\rdata\r\r',
    'id: e:3\n\n',
    'id: e:4\nevent: cursor\ndata:\n\n',
    'unknown: field\ndata:x\n\n',
    ':\n\nid: e:5\ndata: {"a":1}\n\ndata: cut off',
  ].join('')
  const bytes = utf8(text)

  test('gives the same blocks at every cut', async () => {
    const whole = await read(bytes)
    expect(whole.blocks.map((block) => block.data)).toEqual(['grüße 🎈\nsecond', 'cr\n', 'x', '{"a":1}'])
    await expectAtEveryCut(bytes, whole)
  })

  test('of bytes that are no UTF-8 gives the same blocks at every cut', async () => {
    const wrong = [0xff, 0x61, 0xc3, 0x61, 0xe2, 0x82, 0x0a]
    const broken = Uint8Array.of(...utf8('data: '), ...wrong, ...utf8('data: ok\n\n'))
    const whole = await read(broken)
    expect(whole.blocks.map((block) => block.data)).toEqual(['\ufffda\ufffda\ufffd\nok'])
    await expectAtEveryCut(broken, whole)
  })

  test('of any lines gives the same blocks in any chunks', async () => {
    const line = fc.constantFrom(
      'data: ä',
      'data',
      'id: 1',
      'id: é2',
      'event: x',
      'event: cursor',
      ': c',
      'id',
      'retry: 1',
      '',
    )
    const end = fc.constantFrom('\n', '\r', '\r\n')
    await fc.assert(
      fc.asyncProperty(
        fc.array(fc.tuple(line, end), { maxLength: 20 }),
        fc.array(fc.nat({ max: 200 }), { maxLength: 6 }),
        async (lines, cuts) => {
          const all = utf8(lines.map(([one, stop]) => one + stop).join(''))
          const places = [...new Set([0, ...cuts.filter((cut) => cut < all.length), all.length])].sort(
            (a, b) => a - b,
          )
          const chunks = places.slice(1).map((place, index) => all.slice(places[index], place))
          expect(await read(...chunks)).toEqual(await read(all))
        },
      ),
      runs(60),
    )
  })
})

describe('a block with more data than maxBufferSize', () => {
  /** What is handed out, and what is told, of a stream that comes in these chunks. */
  async function readWith(maxBufferSize: number, ...chunks: (string | Uint8Array)[]) {
    const server = fakeServer()
    const skipped: SseBlock[] = []
    const stream = connectSse('http://test/', {
      fetch: server.fetch,
      maxBufferSize,
      maxRetries: 0,
      onError: (error, block) => {
        expect(error).toMatchObject({ name: 'RangeError', code: 'too_large' })
        skipped.push(block)
      },
    })
    const exchange = (await server.latest()).answer()
    for (const chunk of chunks) exchange.send(chunk)
    exchange.end()
    const data: string[] = []
    const reading = async () => {
      for await (const block of stream) data.push(block.data)
    }
    await expect(reading()).rejects.toMatchObject({ code: 'sse_http_error' })
    return { data, skipped, cursor: stream.cursor }
  }

  test('costs that block alone, at any cut', async () => {
    const text = `id: 1\ndata: a\n\nid: 2\nevent: big\ndata: ${'x'.repeat(11)}\n\nid: 3\ndata: ${'x'.repeat(10)}\n\n`
    for (let cut = 1; cut < text.length; cut++) {
      expect(await readWith(10, text.slice(0, cut), text.slice(cut)), `cut at ${cut}`).toEqual({
        data: ['a', 'x'.repeat(10)],
        skipped: [{ id: '2', event: 'big', data: '', cursor: '2' }],
        cursor: '3',
      })
    }
  })

  test.each([
    ['LF', '\n'],
    ['CR', '\r'],
    ['CRLF', '\r\n'],
  ])('is skipped to its end however much larger it is, with lines that end with %s', async (_, end) => {
    const lines = ['id: 2', `data: ${'x'.repeat(3000)}`, 'id: no id', `data: ${'y'.repeat(3000)}`, '', '']
    const text = [...lines, 'id: 3', 'data: b', '', ''].join(end)
    for (const size of [1, 2, 7, 1000, 6000, text.length]) {
      const chunks = text.match(new RegExp(`[\\s\\S]{1,${size}}`, 'g')) ?? []
      const { data, skipped, cursor } = await readWith(10, ...chunks)
      expect([data, skipped.length, cursor], `in chunks of ${size}`).toEqual([['b'], 1, '3'])
    }
  })

  test('counts all lines of its data, and a line that never ends', async () => {
    expect((await readWith(10, 'data: 12345\ndata: 12345\n\n')).skipped.length).toBe(1)
    const endless = await readWith(10, 'data: 12345', ...Array.from({ length: 300 }, () => '12345'))
    expect([endless.data, endless.skipped.length]).toEqual([[], 1])
  })

  test('is none of many small ones, nor of comments, in one chunk or in many', async () => {
    const blocks = 'data: 1234567890\n\n'.repeat(200)
    const comments = ': a comment\n\n'.repeat(500)
    expect((await readWith(10, blocks + comments)).data.length).toBe(200)
    const chunks = (comments + blocks).match(/[\s\S]{1,14}/g) ?? []
    expect(await readWith(10, ...chunks)).toMatchObject({ skipped: [], data: { length: 200 } })
  })

  test.each([
    ['events in one chunk', ['data: a\n\n'.repeat(115)]],
    ['comments in chunks of their own', Array(207).fill(':hb\n\n')],
    ['comments whose blank lines are split', [':hb\n', ...Array(206).fill('\n:hb\n'), '\n']],
  ])('is not a small one that arrives in parts after %s', async (_, before: string[]) => {
    const { data, skipped } = await readWith(10, ...before, 'id: 1\ndata: sm', 'all\n\n')
    expect([data.at(-1), skipped]).toEqual(['small', []])
  })

  test.each(['', ':\n\n', ':\r\r', ':\n\r'])(
    'includes one whose unfinished text exceeds twice the limit plus 1,024 characters, after %j',
    async (before) => {
      const unfinished = (length: number) => `${before}${'data: a\n:'.padEnd(length)}`
      expect((await readWith(10, unfinished(1044), '\n\n')).data).toEqual(['a'])
      const { data, skipped } = await readWith(10, unfinished(1045), '\n\ndata: b', '\n\n')
      expect([data, skipped.length]).toEqual([['b'], 1])
    },
  )

  test('is skipped to a blank line that is split between two chunks', async () => {
    const { data } = await readWith(10, `data: ${'x'.repeat(2000)}\n`, '\ndata: b\n\n')
    expect(data).toEqual(['b'])
  })

  test('is skipped to a blank line that is split between two later chunks', async () => {
    const { data } = await readWith(10, `data: ${'x'.repeat(2000)}`, 'xxx\n', '\ndata: b\n\n')
    expect(data).toEqual(['b'])
  })

  test('does not end at a single line break at the end of a chunk', async () => {
    const long = `data: ${'x'.repeat(2000)}`
    const { data } = await readWith(10, long, 'x\ndata: y\ndata: y', '\ndata: z\n\ndata: a\n\n')
    expect(data).toEqual(['a'])
  })

  test('is never handed out in part, also where short lines make more text than data', async () => {
    const lines = 'data: a\n'.repeat(450)
    const chunks = `${lines}\ndata: b\n\n`.match(/[\s\S]{1,100}/g) ?? []
    const { data, skipped } = await readWith(1000, ...chunks)
    expect([data, skipped.length]).toEqual([['b'], 1])
  })

  test('leaves no half of an id, nor of a comment', async () => {
    const id = `id: ${'1'.repeat(3000)}`
    const { data, cursor } = await readWith(
      10,
      'id: 1\n\n',
      id,
      `${id}\n\n:`,
      ' '.repeat(3000),
      '\n\ndata: b\n\n',
    )
    expect([data, cursor]).toEqual([['b'], '1'])
  })

  test('is one of 32 Mi characters by default', async () => {
    const server = fakeServer()
    const errors: unknown[] = []
    const stream = connectSse('http://test/', { fetch: server.fetch, onError: (error) => errors.push(error) })
    const most = new Uint8Array(33_554_432).fill(120)
    const exchange = (await server.latest()).answer('data: ').send(most).send('\n\ndata: ').send(most)
    exchange.send('x\n\ndata: b\n\n')
    expect((await stream.next()).value?.data.length).toBe(most.length)
    expect((await stream.next()).value?.data).toBe('b')
    expect(errors.length).toBe(1)
    stream.close()
  }, 60_000)
})
