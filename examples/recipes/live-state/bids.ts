// Manual: docs/guides/live-state.md
import type { BusLike, EventOf } from 'resumable-bus'
import type { Projection } from 'resumable-bus/state'

type Lot = { price: number; bidIds: string[] }
type LotEvents = { bid: { id: string; amount: number } }

export const lot = {
  initial: { price: 0, bidIds: [] } as Lot,
  reduce: (state: Lot, { type, data }: EventOf<LotEvents>): Lot =>
    type === 'bid' && data.amount > state.price
      ? { price: data.amount, bidIds: [...state.bidIds, data.id] }
      : state,
}

export async function placeBid(
  bus: BusLike,
  projection: Projection<Lot>,
  userId: string,
  bidId: string,
  amount: number,
) {
  const id = `${userId}:${bidId}`
  const isAccepted = () => projection.value.bidIds.includes(id)
  await projection.ready
  if (!isAccepted() && amount > projection.value.price) {
    await bus.publish({ type: 'bid', data: { id, amount } }, { idempotencyKey: id })
    await projection.ready
  }
  return isAccepted()
}
