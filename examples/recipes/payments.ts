// Manual: docs/guides/handlers.md
import type { Pool } from 'pg'
import type { BusEvent, BusLike } from 'resumable-bus'
import { runSharedWorker } from './shared-worker.ts'

export function chargeOrders(
  bus: BusLike,
  pool: Pool,
  charge: (order: unknown) => Promise<void>,
  signal: AbortSignal,
) {
  async function handle({ type, data }: BusEvent) {
    if (type === 'order') await charge(data)
  }
  const rebuild = async () => console.error('orders may have been missed')
  return runSharedWorker(bus, { pool, name: 'payments', handle, rebuild }, signal) // await it at shutdown, after the abort
}
