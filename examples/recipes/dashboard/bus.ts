// bus.ts
// Manual: docs/guides/snapshots.md
import { createClient } from 'redis'
import { createRedisBus } from 'resumable-bus/redis'
import type { JobEvents } from './jobs.ts'

const client = createClient({ url: process.env.REDIS_URL ?? 'redis://127.0.0.1:6379' }) // need not be connected

export const bus = await createRedisBus<JobEvents>({
  client,
  key: 'board',
  onDiagnostic: console.warn,
})
