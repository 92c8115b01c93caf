/** Cases beyond those of `test/client/ways-of-reading.heavy.clock.test.ts`. */

import { AsyncLocalStorage } from 'node:async_hooks'
import { describe, expect, onTestFinished, test } from 'vitest'
import { createLogBus } from '../../../src/backends/log/index.ts'
import { connectBus, connectChannels } from '../../../src/client/index.ts'
import { createProjection, createStore } from '../../../src/extensions/state/index.ts'
import { EventBus, type Frame } from '../../../src/index.ts'
import { channelsResponse, sseResponse } from '../../../src/server/web/index.ts'
import { faultyFetch } from '../../../src/testing/index.ts'
import { WebStream } from '../../support/http/surfaces.ts'
import { MemoryServer } from '../../support/log/memory-log.ts'
import { openNode, publish } from '../../support/log/shared-bus.ts'
import { settle, until } from '../../support/until.ts'

const users = new AsyncLocalStorage<string>()

describe('on the server', () => {
  test('one `format` function gives each user their own text, also for a shared snapshot', async () => {
    const bus = new EventBus()
    const snapshot = createProjection(bus, { initial: 0, reduce: (count) => count + 1 })
    const format = ({ type }: Frame) => `data: ${type} for ${users.getStore()}\n\n`
    const responses = ['ada', 'bob'].map((user) =>
      users.run(user, () => sseResponse(bus, new Request('http://test/'), { snapshot, format })),
    )
    const texts = users.run('eve', () => responses.map((response) => response.text()))
    users.run('eve', () => bus.publish({ type: 'note' }))
    await bus.end()
    const named = (await Promise.all(texts)).map((text) => [...new Set(text.match(/(?<=for )\w+/g))])
    expect(named).toEqual([['ada'], ['bob']])
  })

  test.each(['snapshot', 'onClose', 'onError'])('`%s` alone keeps its user', async (name) => {
    const server = new MemoryServer({ request: () => (isDenied ? 'denied' : 'delivered') })
    let isDenied = false
    await publish((await openNode((all) => createLogBus(server.log(), all))).bus, 1)
    const { bus } = await openNode((all) => createLogBus(server.log(), all))
    isDenied = name === 'onError'
    const seen: unknown[] = []
    const options = { [name]: () => seen.push(users.getStore()) && { data: 0, lastEventId: 1 } }
    const request = new Request('http://test/', { headers: isDenied ? { 'last-event-id': '0' } : {} })
    const response = users.run('ada', () => sseResponse(bus, request, options))
    await settle()
    const stream = users.run('eve', () => new WebStream(response))
    if (name === 'onClose') users.run('eve', () => stream.leave())
    await until(() => seen.length > 0)
    expect(seen).toEqual(['ada'])
  })

  test('requests that wait for the same promise of a bus keep their own users', async () => {
    const seen: string[] = []
    let fail!: (error: Error) => void
    const bus = new Promise<never>((_, reject) => {
      fail = reject
    })
    const note = (name: string) => () => seen.push(`${name} ${users.getStore()}`)
    for (const user of ['ada', 'bob']) {
      const request = new Request('http://test/?channels=[["a"]]')
      const resolve = () => ({ bus, onClose: note('close') })
      void (
        await users.run(user, () => channelsResponse(resolve, request, { onError: note('error') }))
      ).text()
    }
    users.run('eve', () => fail(new Error('down')))
    await until(() => seen.length === 4)
    expect(seen).toEqual(['close ada', 'error ada', 'close bob', 'error bob'])
  })
})

test('the callbacks of channels that share a connection run where they were registered', async () => {
  const bus = new EventBus()
  const seen = new Set<string>()
  const note = (name: string) => () => void seen.add(`${name} ${users.getStore()}`)
  const resolve = () => ({ bus, snapshot: () => ({ data: 0, lastEventId: 0 }) })
  const fetch = faultyFetch((request) => channelsResponse(resolve, request))
  const events = users.run('app', () =>
    connectChannels('/', { fetch, headers: note('headers'), onOpen: note('open') }),
  )
  onTestFinished(events.close)
  users.run('ada', () =>
    connectBus(events.channel('a'), { onOpen: note('open'), onEphemeral: note('ephemeral') }),
  )
  const reduce = () => note('reduce')() ?? 1
  const store = users.run('bob', () =>
    createStore(events.channel('b'), { initial: 0, reduce, lazy: true, onOpen: note('open') }),
  )
  users.run('cy', () => store.subscribe(note('listener')))
  await store.ready
  users.run('eve', () => [bus.publish({ type: 'note' }), bus.publishEphemeral({ type: 'typing' })])
  await until(() => seen.size >= 7)
  expect([...seen].sort()).toEqual([
    'ephemeral ada',
    'headers app',
    'listener cy',
    'open ada',
    'open app',
    'open bob',
    'reduce bob',
  ])
})
