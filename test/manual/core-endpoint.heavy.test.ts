/** The routes of docs/integrations/own-endpoint.md, as printed. */

import { getRequestListener } from '@hono/node-server'
import compression from 'compression'
import express from 'express'
import { expect, test } from 'vitest'
import type { EventBus } from '../../src/index.ts'
import { checkEndpoint } from '../../src/testing/index.ts'
import { createApp, createHandler } from './own-endpoint.ts'

test('the endpoint from the core passes the strict and backpressure checks', async () => {
  await expect(checkEndpoint(createHandler, { strict: true, backpressure: true })).resolves.toBeUndefined()
})

test.each([
  ['Node', createHandler],
  ['Hono', (bus: EventBus) => getRequestListener(createApp(bus).fetch, { overrideGlobalObjects: false })],
])("the %s route delivers behind Express's compression", async (_, createRoute) => {
  const check = checkEndpoint((bus) => express().use(compression()).get('/events', createRoute(bus)), {
    seed: 1,
    numRuns: 10,
    backpressure: true,
    timeout: 10_000,
    endOnFailure: true,
  })
  await expect(check).resolves.toBeUndefined()
})
