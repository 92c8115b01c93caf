import { describe, expect, it } from 'vitest'
import { streamError } from '../../../../src/integrations/acp/bridge/errors.ts'
import { openAcpTransport } from '../../../../src/integrations/acp/bridge/sse-transport.ts'
import { settle, within } from '../../../support/until.ts'

const request = () => new Request('http://host/')
const text = (n: number) => `${n} `.repeat(500)

describe('the transport of a GET', () => {
  it('makes the sender wait for a client that does not read once a batch is full, and loses nothing', async () => {
    const { transport, response } = openAcpTransport(request(), 'e', 0)
    const sent: number[] = []
    let pending: Promise<void> | undefined
    while (pending === undefined) {
      sent.push(sent.length)
      pending = transport.send({ text: text(sent.length) }) ?? undefined
    }
    expect(sent.length).toBeLessThan(30)
    let waits = true
    void pending.then(() => {
      waits = false
    })
    await settle()
    expect(waits).toBe(true)
    const reader = (response.body as ReadableStream<Uint8Array>).getReader()
    const decoder = new TextDecoder()
    let read = ''
    while (read.split('\n\n').length <= sent.length) {
      const { value } = await reader.read()
      read += decoder.decode(value, { stream: true })
    }
    await within(pending, 'the send to settle')
    const numbers = [...read.matchAll(/"text":"(\d+) /g)].map(([, n]) => Number(n))
    expect(numbers).toEqual(sent.map((n) => n + 1))
  })

  it('sends its close reason as a last JSON-RPC message', async () => {
    const { transport, response } = openAcpTransport(request(), 'e', 0)
    for (let n = 1; n <= 3; n++) transport.send({ n })
    transport.cursor?.(7)
    transport.close('session_taken_over')
    expect(await response.text()).toBe(
      [
        'data: {"n":1}',
        'data: {"n":2}',
        'data: {"n":3}',
        'id: e:7\nevent: cursor\ndata:',
        `data: ${JSON.stringify(streamError('session_taken_over'))}`,
        '',
      ].join('\n\n'),
    )
    expect(transport.isClosed).toBe(true)
  })

  it('rejects messages when it has ended', async () => {
    const { transport, response } = openAcpTransport(request(), 'e', 0)
    await response.body?.cancel()
    await transport.closed
    await expect(transport.send({})).rejects.toMatchObject({ code: 'transport_closed' })
  })

  it('rejects a pending `send` when its client disconnects', async () => {
    const { transport, response } = openAcpTransport(request(), 'e', 0)
    let pending: Promise<void> | undefined
    while (pending === undefined) pending = transport.send({ text: text(1) }) ?? undefined
    const rejected = expect(pending).rejects.toMatchObject({ code: 'transport_closed' })
    await response.body?.cancel()
    await rejected
  })
})
