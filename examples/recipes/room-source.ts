// Manual: docs/guides/rooms.md
import { EventEmitter } from 'node:events'
import { BusRegistry } from 'resumable-bus'
import { createSqliteBus } from 'resumable-bus/sqlite'

export const prices = new EventEmitter()
export const tickers = new BusRegistry({
  create(symbol) {
    const bus = createSqliteBus({ file: 'events.db', key: `ticker:${symbol}` })
    prices.on(`price:${symbol}`, function onPrice(data) {
      if (bus.closed) prices.off(`price:${symbol}`, onPrice)
      else void bus.publish({ type: 'price', data }) // a failure is reported as a diagnostic
    })
    return bus
  },
})
