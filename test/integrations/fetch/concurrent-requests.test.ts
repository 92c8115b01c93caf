import { expect, test, vi } from 'vitest'
import { resumable } from '../../../src/integrations/fetch/index.ts'
import { HandlerCall, scripted, textReader } from '../../support/fetch/answers.ts'
import { command, keyed, MARK, OTHER_MARK, outcome } from '../../support/fetch/requests.ts'

/** A handler whose first call waits for `respond`, with a retry and a resume waiting for it. */
async function waiting() {
  let respond!: (response: Response) => void
  const handler = vi.fn(async () => new Response('second'))
  handler.mockReturnValueOnce(new Promise((resolve) => (respond = resolve)))
  const route = resumable(handler)
  const outcomes = []
  for (const verb of ['start', 'start', 'resume']) {
    outcomes.push(outcome(route(keyed(command(verb)))))
    await new Promise(setImmediate)
  }
  return { route, respond, outcomes }
}

test('a stop answers the waiting requests, and cancels the body of a late response', async () => {
  const { route, respond, outcomes } = await waiting()
  await route(keyed(command('stop')))
  expect(await Promise.all(outcomes.slice(1))).toEqual(['410 run_stopped', '410 run_stopped'])
  const late = new HandlerCall(keyed())
  respond(late.response)
  expect([await outcomes[0], late.isCancelled]).toEqual(['410 run_stopped', true])
})

test('a refusal passes the key to a waiting retry, and not to a resume', async () => {
  const { respond, outcomes } = await waiting()
  respond(Response.json({ code: 'busy' }, { status: 429 }))
  expect(await Promise.all(outcomes)).toEqual(['429 busy', '200 second', '404 run_unknown'])
})

test('a compressed response leaves no request waiting', async () => {
  const { respond, outcomes } = await waiting()
  respond(new Response('packed', { headers: { 'content-encoding': 'br' } }))
  expect(await Promise.all(outcomes)).toEqual(['200 packed', '410 bytes_gone', '410 bytes_gone'])
})

test.each(['resume', 'start'])('a %s of an unknown run starts none, and disturbs no start', async (verb) => {
  for (let ticks = 0; ticks < 15; ticks++) {
    const route = resumable(() => new Response('text'))
    const stray = route(keyed({ 'resumable-run': `${verb} ${MARK} ${verb === 'start' ? 'gone' : ''}` }))
    for (let tick = 0; tick < ticks; tick++) await undefined
    expect(await outcome(route(keyed()))).toBe('200 text')
    expect(await outcome(stray)).toMatch(verb === 'start' ? /404/ : /404|200 text/)
  }
})

test('a new connection ends the earlier one of its own call, and no other', async () => {
  const { calls, handler } = scripted({ headers: { 'content-length': '4' } })
  const route = resumable(handler)
  const reads = []
  for (const mark of [MARK, OTHER_MARK, MARK]) {
    const response = await route(keyed(command('start', mark)))
    expect(response.headers.has('content-length')).toBe(false)
    reads.push(textReader(response).next())
    await new Promise(setImmediate)
  }
  expect(await reads[0]).toBeUndefined()
  calls[0]?.write('text')
  expect(await Promise.all(reads)).toEqual([undefined, 'text', 'text'])
})

test("a name gives each caller's newest run in progress from its start, whatever the range", async () => {
  const { calls, handler } = scripted()
  const route = resumable(handler, {
    ownerOf: (request: Request) => request.headers.get('cookie') ?? 'guest',
    nameOf: () => 'chat',
  })
  for (const cookie of ['ann', 'ann', 'bob'])
    await route(keyed({ cookie, 'idempotency-key': `${calls.length}` }))
  await route.stop(keyed({ cookie: 'ann' }), 'chat')
  const replayed = await route.replay(keyed({ cookie: 'ann', range: 'bytes=2-' }), 'chat')
  calls[0]?.write('first')
  calls[0]?.end()
  expect(await outcome(replayed)).toBe('200 first')
})

test('a late stop for a run that is gone does not cancel the next use of its key', async () => {
  const respond = () => new Response('text')
  const first = await resumable(respond)(keyed(command('start')))
  const restarted = resumable(respond)
  expect(await outcome(restarted(keyed(command('stop', MARK, first))))).toBe('404 run_unknown')
  expect(await outcome(restarted(keyed(command('start'))))).toBe('200 text')
})

test('a body that is not bytes fails its run, and the handler sees no Resumable-Run to forward', async () => {
  const handler = vi.fn(
    (_: Request) => new Response(new ReadableStream({ pull: (body) => body.enqueue([1]) })),
  )
  const route = resumable(handler)
  await (await route(keyed(command('start')))).text()
  expect(await outcome(route(keyed(command('resume'))))).toBe('410 run_failed')
  expect(handler.mock.lastCall?.[0].headers.has('resumable-run')).toBe(false)
})
