// Manual: docs/guides/testing.md
import * as fc from 'fast-check'
import { Hono } from 'hono'
import type { EventBus } from 'resumable-bus'
import { checkEndpoint } from 'resumable-bus/testing'
import { sseResponse } from 'resumable-bus/web'

type Events = { mail: { to: string } }
const sessions = new Map([['Bearer test', 'ann']])
const createApp = (bus: EventBus<Events>) =>
  new Hono().get('/inbox/:user', (context) => {
    const user = sessions.get(context.req.header('authorization') ?? '')
    if (user !== context.req.param('user')) return context.text('Forbidden', 403)
    return sseResponse<Events>(bus, context.req.raw, { filter: ({ data }) => data.to === user })
  })

const asAnn = (bus: EventBus<Events>) => {
  const app = createApp(bus)
  return (request: Request) => {
    request.headers.set('authorization', 'Bearer test')
    return app.fetch(new Request(request.url.replace('/events', '/inbox/ann'), request))
  }
}

await checkEndpoint(asAnn, {
  events: fc.array(
    fc.record({ type: fc.constant('mail'), data: fc.record({ to: fc.constantFrom('ann', 'bob') }) }),
  ),
  filter: ({ data }) => data.to === 'ann',
  cursorParam: 'lastEventId',
})
