/* The fixed scenarios that `cursorParam` adds to `checkEndpoint`. */

import { EndpointRun, type RunContext } from './endpoint-run.ts'
import { BUS, connectAndCatchUp, countToPublish, type FixedCheck } from './fixed-check.ts'

export function queryChecks(param: string): readonly FixedCheck[] {
  return [
    {
      rule: `A page on another origin sends its cursor only as ?${param}=. The route must read it, and a wrapper or proxy must keep the query.`,
      path: 'cursorParam:query',
      run: (context) => checkQueryAlone(context, param),
    },
    {
      rule: `Last-Event-ID must take precedence over ?${param}=, because EventSource reconnects to its first URL.`,
      path: 'cursorParam:header',
      run: (context) => checkHeaderWins(context, param),
    },
  ]
}

async function checkQueryAlone(context: RunContext, param: string): Promise<void> {
  const run = await EndpointRun.start(context, BUS)
  await visit(run, context)
  run.cursorQuery = { param }
  await resume(run, context)
}

async function checkHeaderWins(context: RunContext, param: string): Promise<void> {
  const run = await EndpointRun.start(context, BUS)
  await visit(run, context)
  const oldCursor = run.client.cursor
  await visit(run, context)
  run.cursorQuery = { param, oldCursor }
  await resume(run, context)
}

/** Leaves the client disconnected, with a later cursor. */
async function visit(run: EndpointRun, context: RunContext): Promise<void> {
  run.publish(countToPublish(context))
  await connectAndCatchUp(run, context)
  await run.take({ kind: 'disconnect' })
}

async function resume(run: EndpointRun, context: RunContext): Promise<void> {
  run.publish(countToPublish(context))
  await run.finish(false)
}
