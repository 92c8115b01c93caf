import { expect, it } from 'vitest'
import { AwaitService, handleEvents } from '../../src/extensions/router/index.ts'
import { type BusEvent, readHistory } from '../../src/index.ts'
import { range } from '../support/bus/frames.ts'
import { until } from '../support/until.ts'
import { nextFrame, type World } from './world.ts'

const inputOf = (n: number) => ({ type: 'step', data: { n, job: { done: [n] } }, to: [{ user: n }] })
const PUBLISHED = range(1, 3).map(inputOf)

/** Sends one input three times, and changes it after each call, without waiting for the bus. */
function reuseInput(send: (input: ReturnType<typeof inputOf>) => unknown): Promise<unknown[]> {
  const input = inputOf(1)
  return Promise.all(
    range(2, 4).map((n) => {
      const sent = send(input)
      input.data.n = input.data.job.done[0] = n
      for (const member of input.to) member.user = n
      return sent
    }),
  )
}

export function copies({ open }: World): void {
  it('an event keeps the data and the extra fields that it was published with, live and in a replay', async () => {
    const { bus } = await open()
    const live = bus.subscribe()
    expect(await reuseInput((input) => bus.publish(input))).toMatchObject(PUBLISHED)
    for (const subscription of [live, bus.subscribe({ lastEventId: 0 })])
      for (const input of PUBLISHED) expect(await nextFrame(subscription)).toMatchObject(input)
  })

  it('what a handler, a wait or a reader of history does to it reaches nobody else', async () => {
    const { bus } = await open()
    const seen: unknown[] = []
    function edit(event: BusEvent): void {
      seen.push(structuredClone(event))
      const { data, to } = event as unknown as ReturnType<typeof inputOf>
      data.job.done.push(0)
      to.length = 0
      expect(Object.isFrozen(event)).toBe(true)
    }
    const live = bus.subscribe()
    for (const _ of range(1, 2)) handleEvents(bus, { type: 'step' }, edit)
    const waiting = new AwaitService(bus).await({ type: 'step' })
    await bus.publish(inputOf(1))
    edit((await waiting).event)
    await until(() => seen.length === 3)
    for (const _ of range(1, 2)) edit((await readHistory(bus)).events[0] as BusEvent)
    seen.push(await nextFrame(live), await nextFrame(bus.subscribe({ lastEventId: 0 })))
    expect(seen).toMatchObject(Array(7).fill(inputOf(1)))
  })

  it('so does an ephemeral event', async () => {
    const { bus } = await open()
    const heard: unknown[] = []
    bus.subscribe({ onEphemeral: (event) => heard.push(event) })
    await reuseInput((input) => bus.publishEphemeral(input))
    await until(() => heard.length === 3)
    expect(heard).toMatchObject(PUBLISHED)
  })

  it('so does an event whose schema returns its input', async () => {
    const validate = (value: unknown) => ({ value })
    const { bus } = await open({ schemas: { step: { '~standard': { version: 1, validate } } } })
    const live = bus.subscribe()
    await reuseInput((input) => bus.publish(input))
    for (const input of PUBLISHED) expect(await nextFrame(live)).toMatchObject(input)
  })
}
