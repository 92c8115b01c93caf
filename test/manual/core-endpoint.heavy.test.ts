/** The endpoint of docs/integrations/own-endpoint.md, as printed. */

import type { RequestListener } from 'node:http'
import { expect, test } from 'vitest'
import type { EventBus } from '../../src/index.ts'
import { checkEndpoint } from '../../src/testing/index.ts'
import * as lastEventId from '../../src/wire/last-event-id/index.ts'
import * as sse from '../../src/wire/sse/index.ts'
import { evaluate, printedWith } from '../support/manual/printed.ts'

const { createHandler } = evaluate<{ createHandler(bus: EventBus): RequestListener }>(
  printedWith('integrations/own-endpoint.md', 'createHandler'),
  { 'resumable-bus/last-event-id': lastEventId, 'resumable-bus/sse': sse },
)

test('the endpoint from the core passes the strict checks', async () => {
  await expect(checkEndpoint(createHandler, { strict: true })).resolves.toBeUndefined()
})
