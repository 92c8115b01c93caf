import { vi } from 'vitest'
import { EventBus } from '../../../src/index.ts'
import type { EventStore } from '../../../src/integrations/mcp/index.ts'

/** The bus in memory that a store has made for itself, as of its next message. */
export async function busOf(store: EventStore): Promise<EventBus> {
  const publish = vi.spyOn(EventBus.prototype, 'publish')
  await store.storeEvent('', {})
  const bus = publish.mock.contexts[0] as EventBus
  publish.mockRestore()
  return bus
}
