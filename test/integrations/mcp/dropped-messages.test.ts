import { expect, it, onTestFinished } from 'vitest'
import { createLogBus } from '../../../src/backends/log/index.ts'
import { MemoryServer } from '../../support/log/memory-log.ts'
import { createEventStore, isUnknown, storeNotes } from '../../support/mcp/mcp.ts'

async function startProcess(server: MemoryServer) {
  const bus = await createLogBus(server.log(), { checkIntervalMs: Infinity, onDiagnostic() {} })
  onTestFinished(() => bus.close())
  return { bus, store: createEventStore({ bus, namespace: 'n' }) }
}

it.each(['retained', 'dropped'])(
  'the ID of a %s message becomes unknown if a later one is trimmed unseen',
  async (state) => {
    const server = new MemoryServer({ hint: () => 'nothing' })
    const [here, there] = [await startProcess(server), await startProcess(server)]
    const [id = ''] = await storeNotes(here.store, 'quiet', 1)
    await storeNotes(here.store, 'busy', 2)
    if (state === 'dropped') await here.bus.trim(2)
    expect(await isUnknown(here.store, id)).toBe(false)

    await storeNotes(there.store, 'quiet', 3)
    await there.bus.trim(3)
    expect(await isUnknown(here.store, id)).toBe(true)
    await storeNotes(here.store, 'busy', 4)
    expect(await isUnknown(here.store, id)).toBe(true)
  },
)
