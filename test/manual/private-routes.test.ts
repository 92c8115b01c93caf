/** Recipes that serve private events, and leave the check of the login to their caller. */

import type { IncomingMessage, ServerResponse } from 'node:http'
import { expect, onTestFinished, test } from 'vitest'
import * as state from '../../src/extensions/state/index.ts'
import * as core from '../../src/index.ts'
import * as node from '../../src/server/node/index.ts'
import { serve } from '../support/http/server.ts'
import { evaluate, printedWith, recipeFile } from '../support/manual/printed.ts'
import { within } from '../support/until.ts'
import { newUser } from '../support/users.ts'

type Route = (bus: core.EventBus, req: IncomingMessage, res: ServerResponse, user: string) => unknown
type Recipe<Name extends string> = Record<Name, (...args: unknown[]) => Promise<void>>

const MODULES = { 'resumable-bus': core, 'resumable-bus/node': node, 'resumable-bus/state': state }

test.each<[string, Route]>([
  [
    'projection-part.ts',
    (bus, ...rest) => {
      const { serveJob } = evaluate<Recipe<'serveJob'>>(recipeFile('projection-part.ts'), MODULES)
      return serveJob(bus, state.createProjection(bus, { initial: {}, reduce: (jobs) => jobs }), 'a', ...rest)
    },
  ],
  [
    'room-state.ts',
    (_, ...rest) =>
      evaluate<Recipe<'serveRoom'>>(recipeFile('room-state.ts'), MODULES).serveRoom('a', ...rest),
  ],
  [
    'the route for htmx',
    (bus, req, res, id) => {
      const route = `${printedWith('integrations/htmx.md', 'serveSse(').match(/^serveSse.*/m)}`
      const run = new Function('serveSse', 'bus', 'req', 'res', `return ${route}`)
      return run(node.serveSse, bus, Object.assign(req, { user: { id } }), res)
    },
  ],
])('a logout ends the stream of %s', async (_, route) => {
  const bus = new core.EventBus()
  onTestFinished(() => bus.close())
  const user = newUser()
  const server = await serve(async (req, res) => {
    await route(bus, req as IncomingMessage, res as ServerResponse, user)
  })
  const response = await fetch(server.url())
  expect(response.status).toBe(200)
  await core.disconnectUser(user)
  await within(response.text(), 'the end of the stream')
})
