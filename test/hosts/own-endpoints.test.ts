/** The hand-written routes of the manual, read by a page on another origin. subscriptions.test.ts has that of NestJS. */

import { createServer } from 'node:http'
import { expect, test } from 'vitest'
import { EventBus } from '../../src/index.ts'
import { describeInBrowser } from '../demo/browser.ts'
import { PRINTED_ROUTES } from '../manual/own-endpoint.ts'
import { usePackedProject } from '../package/support/project.ts'
import { listen } from '../support/http/write-rules.ts'
import { watchFromAnotherOrigin } from './client-page.ts'

describeInBrowser('a page on another origin', () => {
  const project = usePackedProject()

  test.each(Object.entries(PRINTED_ROUTES))('resumes exactly on the route for %s', async (_, createRoute) => {
    const bus = new EventBus()
    const route = createRoute(bus)
    const server = createServer((req, res) => route(req, res.setHeader('access-control-allow-origin', '*')))
    const { host, port } = await listen(server)
    const seen = await watchFromAnotherOrigin(project(), `http://${host}:${port}/events`)
    await expect.poll(() => bus.subscriberCount).toBe(1)
    bus.publish({ type: 'tick' })
    await expect.poll(seen).toEqual(['reset', 1])
    server.closeAllConnections()
    bus.publish({ type: 'tick' })
    await expect.poll(seen).toEqual(['reset', 1, 2])
  })
})
