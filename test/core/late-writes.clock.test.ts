import { expect, it, vi } from 'vitest'
import { createLogBus } from '../../src/backends/log/index.ts'
import { BusRegistry } from '../../src/index.ts'
import { useConsole } from '../support/console.ts'
import { MemoryServer } from '../support/log/memory-log.ts'

const printed = useConsole()

it.each<[ending: ('end' | 'close' | 'discard')[], warns: boolean]>([
  [['close'], true],
  [['end', 'discard'], true],
  [['end', 'close'], false],
  [['end', 'close', 'discard'], false],
])('a late publish is printed if the first close interrupted the bus: %j', async (ending, warns) => {
  const bus = await createLogBus(new MemoryServer().log())
  for (const step of ending) await (step === 'end' ? bus.end() : bus.close({ drain: step === 'close' }))
  await bus.publish({ type: 'late' })
  expect(printed).toEqual(warns ? [expect.stringContaining('published after close()')] : [])
})

it('the next job takes over the name of a bus that has reported a diagnostic', async () => {
  const jobs = new BusRegistry({ onDiagnostic() {} })
  const bus = jobs.get('nightly')
  bus.publish({ type: '' })
  bus.end()
  vi.advanceTimersByTime(300_000)
  expect(jobs.get('nightly').publish({ type: 'started' })).toMatchObject({ id: 1 })
  await jobs.close()
})
