/** `watchJob` of docs/guides/jobs.md, as printed, when output is missing. */

import { expect, onTestFinished, test } from 'vitest'
import * as client from '../../src/client/index.ts'
import { EventBus } from '../../src/index.ts'
import { serveSse } from '../../src/server/node/index.ts'
import { serve } from '../support/http/server.ts'
import { importPrinted } from '../support/manual/printed.ts'

const { watchJob } = importPrinted<{
  watchJob(url: string, show: (text: string) => void, onSilence: () => void, onEnd: () => void): () => void
}>('guides/jobs.md', 'watch-job.ts', { 'resumable-bus/client': client })

async function watch(...words: string[]) {
  const job = { bus: new EventBus({ ringSize: 2 }), text: '' }
  for (const data of words) job.bus.publish({ type: 'text', data })
  const { url } = await serve((req, res) => serveSse(job.bus, req, res, { retryMs: 1 }))
  const ignore = () => {}
  onTestFinished(watchJob(url(), (text) => (job.text = text), ignore, ignore))
  return { job, shows: (text: string) => expect.poll(() => job.text).toBe(text) }
}

test('output whose beginning is gone has a mark', async () => {
  await (await watch('a', 'b', 'c')).shows('[…] bc')
})

test('a replaced log removes the old output at once, and has no mark if it is whole', async () => {
  const { job, shows } = await watch('old')
  await shows('old')
  job.bus.close()
  job.bus = new EventBus()
  await shows('[…] ')
  job.bus.publish({ type: 'text', data: 'new' })
  await shows('new')
})
