/** The routes of docs/integrations/own-endpoint.md, as printed. */

import type { RequestListener } from 'node:http'
import * as hono from 'hono'
import * as streaming from 'hono/streaming'
import * as root from '../../src/index.ts'
import * as node from '../../src/server/node/index.ts'
import * as session from '../../src/server/session/index.ts'
import * as lastEventId from '../../src/wire/last-event-id/index.ts'
import * as sse from '../../src/wire/sse/index.ts'
import { evaluate, printedWith } from '../support/manual/printed.ts'

export const { createHandler } = evaluate<{ createHandler(bus: root.EventBus): RequestListener }>(
  printedWith('integrations/own-endpoint.md', 'createHandler'),
  { 'resumable-bus/last-event-id': lastEventId, 'resumable-bus/sse': sse },
)

export const { createApp } = evaluate<{ createApp(bus: root.BusLike): hono.Hono }>(
  printedWith('integrations/own-endpoint.md', 'streamSSE').replace(/^await checkEndpoint.*/ms, ''),
  {
    hono,
    'hono/streaming': streaming,
    'resumable-bus': root,
    'resumable-bus/last-event-id': lastEventId,
    'resumable-bus/sse': sse,
  },
)

/** The first snippet of the session reference. Its session lasts for all requests, and its examples of messages are left out. */
function createSessionRoute(bus: root.EventBus): RequestListener {
  const [setUp, perRequest] = printedWith('reference/session.md', 'session.attach')
    .replace(/^(const bus|bus\.publish|session\.reply).*/gm, '')
    .split(/^\/\/ For each connection.*/m)
  return evaluate<{ route: RequestListener }>(
    `import { bus } from 'test'\n${setUp}\nexport const route = (req, res) => {${perRequest}}`,
    {
      test: { bus },
      'resumable-bus/last-event-id': lastEventId,
      'resumable-bus/node': node,
      'resumable-bus/session': session,
    },
  ).route
}

export const PRINTED_ROUTES: Record<string, (bus: root.EventBus) => RequestListener> = {
  Node: createHandler,
  Hono: (bus) => node.toNodeHandler(createApp(bus).fetch),
  sessions: createSessionRoute,
}
