import * as fc from 'fast-check'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { resumable } from '../../../src/integrations/fetch/index.ts'
import { scripted } from '../../support/fetch/answers.ts'
import { command, keyed, MARK, OTHER_MARK, outcome } from '../../support/fetch/requests.ts'
import { streamOf } from '../../support/fetch/wire.ts'

/** Responds with the number of the call. */
function counting() {
  let calls = 0
  return () => new Response(`run ${++calls}`, { headers: { 'set-cookie': 'session=1' } })
}

describe('without ownerOf', () => {
  test.each(['authorization', 'cookie', 'x-api-key', 'x-auth-token', 'x-forwarded-user'])(
    'a key and a run id are useless without the same %s',
    async (header) => {
      const { calls, handler } = scripted()
      const route = resumable(handler)
      const first = await route(keyed({ [header]: 'ann', ...command('start') }))
      for (const stranger of [{ [header]: 'bob' }, {}]) {
        expect(await outcome(route(keyed(stranger)))).toBe('422 key_reused')
        for (const more of [
          { range: 'bytes=0-' },
          command('stop', OTHER_MARK),
          command('resume', OTHER_MARK, first),
          command('stop', OTHER_MARK, first),
        ]) {
          expect(await outcome(route(keyed({ ...stranger, ...more })))).toBe('404 run_unknown')
          expect((await route.replay(keyed({ ...stranger, ...more }), 'chat')).status).not.toBe(200)
        }
      }
      expect((await route(keyed({ [header]: 'ann', 'x-csrf-token': 'new' }))).status).toBe(200)
      expect(calls.map(({ request }) => request.signal.aborted)).toEqual([false])
    },
  )

  test('nameOf is refused, since a name is easy to guess', () => {
    expect(() => resumable(counting(), { nameOf: () => 'chat' })).toThrow(
      expect.objectContaining({ code: 'invalid_argument', message: expect.stringContaining('ownerOf') }),
    )
  })

  test('the starter retries and resumes with a renewed token', async () => {
    const route = resumable(counting())
    const first = await route(keyed({ authorization: 'old', ...command('start') }))
    expect(await outcome(route(keyed({ authorization: 'new', ...command('start') })))).toBe('200 run 1')
    const resume = { authorization: 'new', ...command('resume', MARK, first) }
    expect(await outcome(route(keyed(resume, null, 'http://host/chat?token=new')))).toBe('200 run 1')
    expect(await outcome(route(keyed(resume, null, 'http://host/other')))).toBe('404 run_unknown')
  })

  test('a mark that is also the key proves nothing without the run id', async () => {
    const route = resumable(counting())
    const key = { 'idempotency-key': MARK }
    const first = await route(keyed({ ...key, cookie: 'ann', ...command('start') }))
    expect(await outcome(route(keyed({ ...key, ...command('resume') })))).toBe('404 run_unknown')
    expect(await outcome(route(keyed({ ...key, ...command('resume', MARK, first) })))).toBe('200 run 1')
  })

  test('a stranger cannot stop a key in advance', async () => {
    const route = resumable(counting())
    await route(keyed({ cookie: 'bob', ...command('stop', OTHER_MARK) }))
    expect(await outcome(route(keyed({ cookie: 'ann', ...command('start') })))).toBe('200 run 1')
  })
})

describe.each([undefined, null, ''])('callers for whom ownerOf returns %j', (nothing) => {
  const options = {
    ownerOf: (request: Request) => request.headers.get('cookie') ?? (nothing as undefined),
    nameOf: () => 'chat',
  }

  test('share no key, and resume their own run, also after a login', async () => {
    const route = resumable(counting(), options)
    const first = await route(keyed(command('start')))
    expect(await outcome(route(keyed(command('start', OTHER_MARK))))).toBe('200 run 2')
    expect([await outcome(route(keyed())), await outcome(route(keyed()))]).toEqual(['200 run 3', '200 run 4'])
    expect(await outcome(route(keyed(command('resume', OTHER_MARK, first))))).toBe('404 run_unknown')
    expect(await outcome(route(keyed({ cookie: 'new', ...command('resume', MARK, first) })))).toBe(
      '200 run 1',
    )
  })

  test('share no name', async () => {
    const { calls, handler } = scripted()
    const route = resumable(handler, options)
    await route(keyed(command('start')))
    expect((await route.replay(keyed(), 'chat')).status).toBe(204)
    await route.stop(keyed(), 'chat')
    expect(calls[0]?.request.signal.aborted).toBe(false)
  })
})

test('Set-Cookie goes to the starter and its retry, never to a resume or replay', async () => {
  const route = resumable(scripted({ headers: { 'set-cookie': 'a=1' } }).handler, {
    ownerOf: (request: Request) => request.headers.get('cookie') ?? 'guest',
    nameOf: () => 'chat',
  })
  const first = await route(keyed(command('start')))
  const later = await Promise.all([
    route(keyed(command('start'))),
    route(keyed(command('resume', MARK, first))),
    route(keyed(command('start', OTHER_MARK))),
    route(keyed()),
    route.replay(keyed(), 'chat'),
  ])
  expect(later.map(({ status }) => status)).toEqual(Array(5).fill(200))
  expect([first, ...later].map(({ headers }) => headers.get('set-cookie'))).toEqual([
    'a=1',
    'a=1',
    null,
    null,
    null,
    null,
  ])
})

describe('a key', () => {
  test.each(['http://host/other', 'http://host/chat?id=2', 'http://other/chat'])(
    'names another run at %s',
    async (url) => {
      const route = resumable(counting())
      await route(keyed())
      expect(await outcome(route(keyed({}, null, url)))).toBe('200 run 2')
    },
  )

  test.each(['host', 'x-forwarded-host'])('names another run with another %s', async (name) => {
    const route = resumable(counting())
    await route(keyed({ [name]: 'one' }))
    expect(await outcome(route(keyed({ [name]: 'other' })))).toBe('200 run 2')
  })

  test('is refused with another body', async () => {
    const route = resumable(counting())
    await route(keyed(command('start'), '10'))
    expect(await outcome(route(keyed(command('start'), '99')))).toBe('422 key_reused')
    expect(await outcome(route(keyed({}, '10')))).toBe('200 run 1')
  })

  test('accepts the same form with another boundary, in any chunks', async () => {
    const route = resumable(counting())
    const send = (value: string, boundary: string, size: number) => {
      const text = `--${boundary}\r\nContent-Disposition: form-data; name="a"\r\n\r\n${value}\r\n--${boundary}--\r\n`
      const chunks = text.match(new RegExp(`.{1,${size}}`, 'gs')) ?? []
      return outcome(
        route(keyed({ 'content-type': `multipart/form-data; boundary=${boundary}` }, streamOf(chunks))),
      )
    }
    for (let size = 1; size < 30; size++) expect(await send('1', `--b${size ** 5}`, size)).toBe('200 run 1')
    expect(await send('2', 'b', 5)).toBe('422 key_reused')
  })
})

test('a run id is valid only for its own run and name', async () => {
  const start = () =>
    resumable(counting(), {
      ownerOf: (request: Request) => request.headers.get('cookie') ?? 'guest',
      nameOf: () => 'chat',
    })
  const [before, restarted] = [start(), start()]
  const resume = command('resume', MARK, await before(keyed(command('start'))))
  await restarted(keyed(command('start')))
  expect(await outcome(restarted(keyed(resume)))).toBe('404 run_unknown')
  expect(await outcome(before.replay(keyed(resume), 'other'))).toBe('404 run_unknown')
  expect(await outcome(before.replay(keyed(resume), 'chat'))).toBe('200 run 1')
})

test('arbitrary run headers get a response or a coded error, and never the run of another caller', async () => {
  const route = resumable((request) => new Response(request.headers.get('cookie')), {
    ownerOf: (request: Request) => request.headers.get('cookie') ?? 'guest',
    nameOf: () => 'chat',
  })
  const first = await route(keyed({ cookie: 'ann', ...command('start') }))
  const either = (...values: string[]) =>
    fc.oneof(fc.string(), { arbitrary: fc.constantFrom(...values), weight: 4 })
  const headers = fc.record(
    {
      'idempotency-key': either('k', '__proto__'),
      'resumable-run': fc
        .tuple(
          either('start', 'resume', 'stop'),
          either(OTHER_MARK),
          either('', 'old_1', `${first.headers.get('resumable-run')}`),
        )
        .map((fields) => fields.join(' ')),
      range: either('bytes=0-', 'bytes=99-', 'bytes=-1', `bytes=${'9'.repeat(30)}-`),
    },
    { requiredKeys: [] },
  )
  await fc.assert(
    fc.asyncProperty(headers, fc.boolean(), async (given, isReplay) => {
      const request = keyed({ ...given, cookie: 'bob' })
      expect(await outcome(isReplay ? route.replay(request, 'chat') : route(request))).toMatch(
        /^(20[046] (bob)?|4\d\d [a-z]+_[a-z]+)$/,
      )
    }),
    { seed: 1, numRuns: 1000 },
  )
})

test('a misspelled option warns once, and an unrelated one does not', () => {
  const warn = vi.spyOn(console, 'warn').mockImplementation(() => {})
  onTestFinished(() => warn.mockRestore())
  for (const name of ['nameof', 'nameof', 'name', 'nmaeOf', 'colour'])
    resumable(counting(), { [name]: () => '' })
  expect(warn.mock.calls).toEqual(
    ['nameof', 'name', 'nmaeOf'].map((name) => [expect.stringMatching(`"${name}".*"nameOf"`)]),
  )
})

describe('a lookup by key after a gateway error', () => {
  async function answered() {
    const route = resumable(counting(), { ownerOf: () => 'ann' })
    await outcome(route(keyed(command('start'), 'old prompt')))
    return route
  }

  test('finds the run of its own call', async () => {
    const route = await answered()
    expect(await outcome(route(keyed(command('resume'))))).toBe('200 run 1')
  })

  test('does not find that of another call, so that its repeat shows whether the body is the same', async () => {
    const route = await answered()
    expect(await outcome(route(keyed(command('resume', OTHER_MARK))))).toBe('404 run_unknown')
    expect(await outcome(route(keyed(command('start', OTHER_MARK), 'new prompt')))).toBe('422 key_reused')
    expect(await outcome(route(keyed(command('start', OTHER_MARK), 'old prompt')))).toBe('200 run 1')
  })
})
