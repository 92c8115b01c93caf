import * as v from 'valibot'
import { describe, expect, test, vi } from 'vitest'
import { BusRegistry, EventBus } from '../../src/index.ts'
import { printUnhandled, quoted } from '../../src/util/print-unhandled.ts'
import { busWith, publish } from '../support/bus/bus.ts'
import { framesOf } from '../support/bus/reading.ts'
import { useConsole } from '../support/console.ts'

const printed = useConsole()
const headings = () => printed.map((text) => text.split('\n')[0])
const errorWith = (message: string, more = {}) => Object.assign(new Error(message), more)

describe('printUnhandled', () => {
  test('prints a kind once a minute, and then says how many it left out', () => {
    const fail = (n: number) => printUnhandled('a job failed', errorWith(`job ${n}`), `detail ${n}`)
    for (let n = 0; n < 1000; n++) fail(n)
    vi.advanceTimersByTime(59_999)
    fail(1000)
    expect(printed).toHaveLength(1)
    vi.advanceTimersByTime(1)
    fail(1001)
    vi.advanceTimersByTime(60_000)
    fail(1002)
    expect(headings()).toEqual([
      'resumable-bus: a job failed (detail 0)',
      'resumable-bus: a job failed (detail 1001; 1000 more since the last report)',
      'resumable-bus: a job failed (detail 1002)',
    ])
  })

  test('tells kinds apart by what failed, the code and the place that threw', () => {
    for (let round = 0; round < 2; round++) {
      printUnhandled('one', errorWith('same'))
      printUnhandled('two', errorWith('same'))
      printUnhandled('one', errorWith('same', { code: 'other' }))
      printUnhandled('one', new Error('same'))
    }
    expect(printed).toHaveLength(4)
  })

  test('prints at most 20 kinds a minute, and a later one in the next', () => {
    for (let n = 0; n < 1000; n++) printUnhandled(`kind ${n}`)
    expect(printed).toHaveLength(20)
    vi.advanceTimersByTime(60_000)
    printUnhandled('kind 999')
    expect(printed.slice(20)).toEqual(['resumable-bus: kind 999'])
  })

  test('remembers at most 100 kinds', () => {
    for (const kind of ['forgotten', 'forgotten', 'retained', 'retained']) printUnhandled(kind)
    for (let n = 0; n < 99; n++) {
      vi.advanceTimersByTime(60_000)
      printUnhandled(`filler ${n}`)
    }
    for (const kind of ['retained', 'forgotten']) printUnhandled(kind)
    expect(printed.slice(-2)).toEqual([
      'resumable-bus: retained (1 more since the last report)',
      'resumable-bus: forgotten',
    ])
  })

  test('shows the code, the stack and the cause of an error, but not its other properties', () => {
    const cause = errorWith('refused', { code: 'ECONNREFUSED' })
    printUnhandled('a query failed', errorWith('no rows', { cause, detail: 'secret' }))
    expect(printed[0]).toMatch(
      /\n {2}Error: no rows\n +at .*print-unhandled\.clock\.test\.ts.*\n {2}caused by Error \[ECONNREFUSED\]: refused\n/s,
    )
    expect(printed[0]).not.toContain('secret')
  })

  test.each(['\n', '\r', '\x1b[1G', '\x85', '\u2028', '\u202e'])('escapes %j wherever it is', (control) => {
    const text = `%s${control}forged`
    printUnhandled('hostile', errorWith(text, { code: text, cause: text }), quoted(text))
    expect(vi.mocked(console.error).mock.lastCall).toHaveLength(1)
    expect(printed[0]?.match(/%s\\\S+forged/g)).toHaveLength(4)
    expect(printed[0]).not.toContain(`${control}forged`)
  })

  test('takes no line of a message for a stack frame, and truncates the message', () => {
    for (let n = 0; n < 5; n++) printUnhandled('long', errorWith(`\n    at x:${n}:1\n${'x'.repeat(100_000)}`))
    expect(printed).toHaveLength(1)
    expect(printed[0]).not.toContain('\n      at x:')
    expect(printed[0]?.length).toBeLessThan(5000)
  })

  test('accepts whatever can be thrown', () => {
    const circular = errorWith('again')
    circular.cause = circular
    const values = [null, 'text', Symbol('thrown'), Object.create(null), circular]
    for (const [n, value] of values.entries()) printUnhandled(`value ${n}`, value)
    const lines = ['null', 'text', 'Symbol(thrown)', 'Error: no message', 'Error: again']
    expect(printed.map((text) => text.split('\n  ')[1])).toEqual(lines)
  })
})

describe('a bus without onDiagnostic', () => {
  const schemas = { said: v.object({ count: v.number() }) }

  test.each([
    [['line', { text: 'hello' }], 'publish one object: { type, data }'],
    [[{ data: 'hello' }], 'type is missing, or is not one line of text: publish { type, data }'],
  ])('shows the form of an event for publish(...%j), and nothing else', (args, remedy) => {
    new EventBus().publish(...(args as [never]))
    expect(printed).toEqual([expect.stringContaining(`(${remedy})`)])
  })

  test('shows that form for two strings, which no diagnostic would explain', () => {
    new EventBus({ onDiagnostic() {} }).publish('line' as never, 'hello')
    expect(printed).toEqual(['resumable-bus: publish takes one object. Did you mean { type, data }?'])
  })

  test('says that resuming after an eviction can lose events', () => {
    const bus = new EventBus()
    bus.subscribe({ maxQueued: 1 })
    for (const data of [1, 2, 3]) bus.publish({ type: 'said', data })
    expect(printed).toEqual([expect.stringMatching(/'resume' and handle state_resync_required/)])
  })

  test('prints a rejected event once for all rooms, with the name of its bus and without its data', () => {
    const rooms = new BusRegistry({ create: () => new EventBus({ schemas }) })
    for (const name of ['kitchen\n', 'hall']) {
      rooms.get(name).publish({ type: 'said', data: { count: 'secret' as never } })
    }
    expect(printed).toEqual([
      'resumable-bus: an event was rejected as invalid_input, and the bus has no onDiagnostic (bus "kitchen\\n", type "said", at "count")',
    ])
  })

  test('prints nothing for slow, refused and resyncing subscribers', () => {
    const bus = new EventBus({ ringSize: 1, maxQueued: 16, maxSubscribers: 1 })
    const slow = bus.subscribe({ onEvicted: 'end' })
    expect(() => bus.subscribe()).toThrow()
    for (let n = 0; n < 100; n++) bus.publish({ type: 'tick' })
    void slow.return()
    bus.subscribe({ lastEventId: 1 }).tryNext()
    expect(bus.stats()).toMatchObject({ refused: 1, evicted: 1, resyncs: 1 })
    expect(printed).toEqual([])
  })
})

test('a bus with onDiagnostic writes nothing to the console', async () => {
  const methods = ['log', 'info', 'warn', 'error', 'debug', 'trace'] as const
  const spies = methods.map((method) => vi.spyOn(console, method))
  const bus = busWith(5, { ringSize: 2, onDiagnostic: () => {} })
  const subscription = bus.subscribe({ lastEventId: 0, maxQueued: 1 })
  bus.subscribe({
    filter: () => {
      throw new Error('broken filter')
    },
  })
  publish(bus, 3)
  bus.publish({ type: '' })
  await framesOf(subscription)
  bus.close()
  for (const spy of spies) expect(spy).not.toHaveBeenCalled()
})
