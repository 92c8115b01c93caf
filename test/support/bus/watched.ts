import type { EventBus } from '../../../src/index.ts'
import type { Watched } from '../garbage.ts'

/** Publishes `count` watched payloads and keeps none. */
export function publishWatched(bus: EventBus, watched: Watched, count: number, bytes?: number): void {
  for (let i = 0; i < count; i++) bus.publish({ type: 'watched', data: watched.payload(bytes) })
}
