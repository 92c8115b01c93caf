import { describe, expect, it, onTestFinished } from 'vitest'
import { sseTransport as nodeTransport } from '../../../src/server/node/index.ts'
import { ResumableSession } from '../../../src/server/session/index.ts'
import { sseTransport as webTransport } from '../../../src/server/web/index.ts'
import { busWith } from '../../support/bus/bus.ts'
import { heard } from '../../support/http/client.ts'
import { handle } from '../../support/http/fetch-handler.ts'
import { serve, type TestServer } from '../../support/http/server.ts'

type Attach = Parameters<ResumableSession['attach']>[1]

const HOSTS: Record<string, (session: ResumableSession, options?: Attach) => Promise<TestServer>> = {
  node: (session, options) =>
    serve((req, res) => {
      const transport = nodeTransport(req, res)
      session.attach(transport, options)
      return transport.closed
    }),
  web: (session, options) =>
    handle((request) => {
      const { transport, response } = webTransport(request)
      session.attach(transport, options)
      return response
    }),
}

describe.each(Object.entries(HOSTS))('a session with the sseTransport of /%s', (_, host) => {
  /** What a client gets that sends this cursor to a bus with three events. */
  async function resume(cursor: string, options?: Attach) {
    const session = new ResumableSession({ id: 's', bus: busWith(3) })
    onTestFinished(() => session.close())
    const client = await (await host(session, options)).open({ headers: { 'last-event-id': cursor } })
    await heard(client, ({ text }) => text.includes('replay_complete'))
    const { ids, text } = client.transcript
    return { ids, isTold: text.includes('state_resync_required') }
  }

  it("resumes from the request's cursor", async () => {
    expect(await resume('test-epoch:1')).toEqual({ ids: [2, 3], isTold: false })
  })

  it('prefers the cursor that is passed to attach', async () => {
    expect(await resume('test-epoch:2', { lastEventId: 0 })).toEqual({ ids: [1, 2, 3], isTold: false })
  })

  it.each(['2', '3', 'earlier:2'])(
    'announces that the cursor %s is from before a restart',
    async (cursor) => {
      expect(await resume(cursor)).toEqual({ ids: [1, 2, 3], isTold: true })
    },
  )
})
