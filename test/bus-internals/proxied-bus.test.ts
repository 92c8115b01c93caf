import { expect, it } from 'vitest'
import { followBus } from '../../src/index.ts'
import { busWith } from '../support/bus/bus.ts'

it('a Proxy of a bus may hide its symbols', async () => {
  const proxy = new Proxy(busWith(1), {
    get(bus, key) {
      const value = typeof key === 'symbol' ? undefined : Reflect.get(bus, key)
      return typeof value === 'function' ? value.bind(bus) : value
    },
  })
  const { value } = await followBus(proxy, { from: 'earliest' }).next()
  expect(value?.frame.id).toBe(1)
})
