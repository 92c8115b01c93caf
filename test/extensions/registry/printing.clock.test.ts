import { expect, it, vi } from 'vitest'
import { createLogBus } from '../../../src/backends/log/index.ts'
import { BusRegistry, EventBus } from '../../../src/index.ts'
import { useConsole } from '../../support/console.ts'
import { MemoryServer } from '../../support/log/memory-log.ts'

const printed = useConsole()

const passRateLimit = () => vi.advanceTimersByTimeAsync(61_000)

it('a rejected event that no handler receives is printed with the first name of its bus', async () => {
  const bus = new EventBus()
  const rooms = new BusRegistry({ create: () => bus })
  for (const name of ['lobby', 'alias']) rooms.get(name)
  bus.publish({ type: '' })
  expect(printed).toEqual([expect.stringContaining('"lobby"')])
  await rooms.close()
})

it('onDiagnostic receives the diagnostics of each bus with its name, which are then not printed', async () => {
  const onDiagnostic = vi.fn()
  const rooms = new BusRegistry({ onDiagnostic })
  for (const name of ['a', 'b', 'a']) rooms.get(name).publish({ type: '' })
  const rejected = { type: 'event_rejected', reason: 'invalid_type' }
  expect(onDiagnostic.mock.calls).toEqual(['a', 'b', 'a'].map((name) => [rejected, name]))
  expect(printed).toEqual([])
  await rooms.close()
})

it('a persistent room prints its name for the first event that is lost after close(), unless it had ended', async () => {
  const rooms = new BusRegistry({ create: () => createLogBus(new MemoryServer().log()) })
  const [running, finished] = [await rooms.get('running'), await rooms.get('finished')]
  await finished.end()
  await rooms.close()
  await finished.publish({ type: 'late' })
  running.publishEphemeral({ type: 'typing' })
  await running.end()
  expect(printed).toEqual([])
  for (const _ of ['first', 'second']) {
    await running.publish({ type: 'late' })
    await passRateLimit()
  }
  expect(printed).toEqual([expect.stringMatching(/published after close\(\).*"running"/)])
})
