/** The routes of docs/integrations/own-endpoint.md, as printed. */

import type { RequestListener } from 'node:http'
import * as hono from 'hono'
import * as streaming from 'hono/streaming'
import * as root from '../../src/index.ts'
import * as lastEventId from '../../src/wire/last-event-id/index.ts'
import * as sse from '../../src/wire/sse/index.ts'
import { evaluate, printedWith } from '../support/manual/printed.ts'

export const { createHandler } = evaluate<{ createHandler(bus: root.EventBus): RequestListener }>(
  printedWith('integrations/own-endpoint.md', 'createHandler'),
  { 'resumable-bus/last-event-id': lastEventId, 'resumable-bus/sse': sse },
)

export const { createApp } = evaluate<{ createApp(bus: root.BusLike): hono.Hono }>(
  printedWith('integrations/own-endpoint.md', 'streamSSE').replace(/^await checkEndpoint.*/m, ''),
  {
    hono,
    'hono/streaming': streaming,
    'resumable-bus': root,
    'resumable-bus/last-event-id': lastEventId,
    'resumable-bus/sse': sse,
  },
)
