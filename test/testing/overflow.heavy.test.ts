import { expect, test, vi } from 'vitest'
import { connectBus } from '../../src/client/index.ts'
import { createProjection, createStore } from '../../src/extensions/state/index.ts'
import { checkConsumer } from '../../src/testing/index.ts'
import { PROPERTY_TIMEOUT, runs } from '../support/runs.ts'
import { consumerWith, counter, texts } from './subjects.ts'

vi.setConfig({ testTimeout: PROPERTY_TIMEOUT })

const seeded = { ...runs(40), timeout: 10_000 }

const respond = (request: Request, published: readonly { data: string }[]) =>
  request.url.endsWith('/texts') ? Response.json(published.map(({ data }) => data)) : undefined

const reloading = (bug?: string) => async (fetch: typeof globalThis.fetch) => {
  let received: unknown[] = []
  for await (const frame of connectBus('http://localhost/events', { fetch })) {
    if (frame.type === 'state_resync_required') received = await (await fetch('/texts')).json()
    else if (frame.type !== 'text') continue
    else if (bug === 'applies events twice' || Number(frame.id) > received.length) received.push(frame.data)
  }
  return received
}

test('a consumer that ignores state_resync_required fails only with overflow', async () => {
  const subject = { ...texts, consume: consumerWith() }
  await checkConsumer(subject, seeded)
  await expect(checkConsumer({ ...subject, overflow: true }, seeded)).rejects.toMatchObject({
    code: 'mismatch',
    message: expect.stringContaining('1. create a bus with ringSize'),
  })
})

test('a consumer that reloads after a gap passes', () =>
  checkConsumer({ ...texts, consume: reloading(), overflow: true, respond }, seeded))

test('a consumer that applies events again after it has reloaded them fails', () =>
  expect(
    checkConsumer({ ...texts, consume: reloading('applies events twice'), overflow: true, respond }, seeded),
  ).rejects.toThrow(/respond to GET \/texts.*mismatch/s))

test('a store recovers from a snapshot', () =>
  checkConsumer(
    {
      events: texts.events,
      overflow: true,
      streamOptions: (bus) => ({ snapshot: createProjection(bus, counter) }),
      consume: (fetch) =>
        new Promise((resolve) => {
          const store = createStore('http://localhost/', { ...counter, fetch })
          store.subscribe(() => store.status === 'closed' && resolve(store.getSnapshot()))
        }),
      expected: (events) => events.length,
    },
    seeded,
  ))

test('an error in respond fails the check', async () => {
  const cause = new Error('no database')
  const check = checkConsumer(
    { ...texts, consume: reloading(), respond: () => Promise.reject(cause) },
    seeded,
  )
  await expect(check).rejects.toMatchObject({ code: 'subject_threw', cause })
})

test('a consumer that reloads forever fails', async () => {
  async function consume(fetch: typeof globalThis.fetch): Promise<string[]> {
    for (;;) await fetch('/texts')
  }
  const check = checkConsumer({ ...texts, consume, respond }, { ...seeded, endOnFailure: true })
  await expect(check).rejects.toThrow('keeps sending requests')
})
