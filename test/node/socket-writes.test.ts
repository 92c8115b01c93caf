import * as http from 'node:http'
import * as https from 'node:https'
import compression from 'compression'
import express from 'express'
import { describe, expect, it } from 'vitest'
import { ended, heard } from '../support/http-client.ts'
import { makeBus, publishNotes, serveBus } from '../support/http-surfaces.ts'
import { hops } from '../support/until.ts'
import { bodyOf, describeWrites, listen } from '../support/write-rules.ts'

describeWrites('over HTTP/1.1', async (listener, path) =>
  bodyOf(http.get({ ...(await listen(http.createServer(listener))), path })),
)

describeWrites('behind compression', async (listener, path) => {
  const app = express().use(compression()).use(listener)
  const headers = { 'Accept-Encoding': 'gzip' }
  return bodyOf(http.get({ ...(await listen(http.createServer(app))), path, headers }), 'gzip')
})

describeWrites('over TLS', async (listener, path) => {
  // A pre-shared key needs no certificate.
  const psk = Buffer.alloc(32, 1)
  const server = https.createServer({ pskCallback: () => psk }, listener)
  const tls = { pskCallback: () => ({ psk, identity: 'test' }), checkServerIdentity: () => undefined }
  return bodyOf(https.get({ ...(await listen(server)), ...tls, path }))
})

describe.each(['1.1', '1.0'] as const)('a response of HTTP/%s', (version) => {
  async function open(before?: (req: unknown, res: http.ServerResponse) => void) {
    const bus = makeBus()
    const server = await serveBus(bus, { heartbeatMs: 0 }, { before: before as never })
    const client = await server.open({ version })
    await heard(client, ({ cursors }) => cursors.length > 0)
    return { bus, client, res: (await server.exchange()).res as http.ServerResponse }
  }

  it('keeps the order of events and of what other code writes in the same tick', async () => {
    const { bus, client, res } = await open()
    for (const comment of ['first', 'second']) {
      publishNotes(bus, 1)
      await hops(5)
      res.write(`: ${comment}\n\n`)
    }
    publishNotes(bus, 1)
    await hops(5)
    res.end(': end\n\n')
    await ended(client)
    expect(client.transcript.said.slice(2)).toEqual([
      'e1:1 note',
      ': first',
      'e1:2 note',
      ': second',
      'e1:3 note',
      ': end',
    ])
  })

  it('keeps the framing of a head that was sent before', async () => {
    const { bus, client } = await open((_req, res) => {
      res.writeHead(200, { 'Content-Type': 'text/event-stream' }).flushHeaders()
    })
    expect(client.headers.has('transfer-encoding')).toBe(version === '1.1')
    publishNotes(bus, 2)
    await heard(client, ({ ids }) => ids.length === 2)
    bus.end()
    await ended(client)
    expect(client.transcript.ids).toEqual([1, 2])
  })
})
