import { expect, it, onTestFinished, vi } from 'vitest'
import { createLogBus } from '../../../src/backends/log/index.ts'
import { hubOf } from '../../../src/bus-internals/hub-of.ts'
import { EventBus } from '../../../src/index.ts'
import { MemoryServer } from '../../support/log/memory-log.ts'
import { createEventStore, isUnknown, replay, storeNotes } from '../../support/mcp/mcp.ts'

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

it('the ID of a dropped message becomes unknown when the response after it is dropped too', async () => {
  const store = createEventStore({ ringSize: 2 })
  const [id = ''] = await storeNotes(store, 'request', 1)
  await store.storeEvent('request', { jsonrpc: '2.0', id: 1, result: {} })
  await storeNotes(store, 'busy', 2, 3)
  expect(await isUnknown(store, id)).toBe(true)
})

it('a process that starts later resumes after the message that was dropped last', async () => {
  const server = new MemoryServer()
  const earlier = await startProcess(server)
  const [id = ''] = await storeNotes(earlier.store, 'quiet', 1, 2)
  await earlier.bus.trim(1)
  expect((await replay((await startProcess(server)).store, id)).notes).toEqual([2])
})

it('any number of stores add one listener to their bus', () => {
  const bus = new EventBus()
  const onEvent = vi.spyOn(hubOf(bus), 'onEvent')
  for (const namespace of 'abc') createEventStore({ bus, namespace })
  expect(onEvent).toHaveBeenCalledOnce()
})
