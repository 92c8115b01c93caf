// Manual: docs/guides/publishing-once.md
import type { BusLike } from 'resumable-bus'

/** Verify the signature first. Respond with 200 if this resolves, and with 500 if it rejects. */
export async function publishOnce(bus: BusLike, deliveryId: string | null | undefined, data: unknown) {
  if (!deliveryId) throw new TypeError('The delivery ID is missing')
  const event = await bus.publish({ type: 'webhook', data }, { idempotencyKey: `webhook:${deliveryId}` })
  if (!event) throw new Error('The delivery was not stored')
}
