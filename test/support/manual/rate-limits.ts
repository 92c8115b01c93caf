/** What a rate limiter that is set up as Deploying says must do for a chat. */

import type { RequestListener } from 'node:http'
import { expect } from 'vitest'
import { resumable, resumingFetch } from '../../../src/integrations/fetch/index.ts'
import { toNodeHandler } from '../../../src/server/node/index.ts'
import { scripted, textReader } from '../fetch/answers.ts'
import { chaosProxy } from '../network/chaos-proxy.ts'
import { until } from '../until.ts'

/** `deploy` puts the limiter, which allows `quota` requests, before the route `/api/chat`, and resolves with its port. */
export async function expectOnlyQuestionsCounted(
  quota: number,
  deploy: (route: RequestListener) => Promise<number>,
) {
  const { calls, handler } = scripted()
  const proxy = await chaosProxy(await deploy(toNodeHandler(resumable(handler))))
  const url = `http://127.0.0.1:${proxy.port}/api/chat`
  const send = resumingFetch({ assumeResumable: true })
  const ask = () => send(url, { method: 'POST', body: 'question' })
  async function askAndStop(whileRunning = async () => {}) {
    const response = ask()
    const count = calls.length
    await until(() => calls.length > count)
    // nginx sends the headers only with the first bytes.
    calls[count]?.write('word')
    const reader = textReader(await response)
    expect(await reader.next()).toBe('word')
    await whileRunning()
    calls[count]?.write('more')
    expect(await reader.next()).toBe('more')
    await send.stop()
    await until(() => calls[count]?.request.signal.aborted === true)
  }

  for (let asked = 1; asked < quota; asked++) await askAndStop()
  // The last question uses up the quota, and must still resume and stop.
  await askAndStop(async () => proxy.cut())
  // A slow machine may have earned a further request meanwhile.
  await expect.poll(async () => (await ask()).status, { interval: 0 }).toBe(429)
  const count = calls.length
  const disguised = await fetch(url, {
    method: 'POST',
    headers: { 'resumable-run': 'resume' },
    body: 'question',
  })
  expect([disguised.status, calls.length]).toEqual([400, count])
  // A GET reaches the handler, so it must count.
  const get = () => fetch(url, { headers: { 'resumable-run': 'resume' } })
  await expect.poll(async () => (await get()).status, { interval: 0 }).toBe(429)
}
