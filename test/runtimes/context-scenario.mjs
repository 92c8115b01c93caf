import { AsyncLocalStorage } from 'node:async_hooks'
import { EventBus } from 'resumable-bus'

const context = new AsyncLocalStorage()
const seen = []
let bus

export function subscribe() {
  bus = new EventBus()
  context.run('subscriber', () => bus.subscribe({ filter: () => seen.push(context.getStore()) }))
}

/** Returns whose context the filter ran in. */
export function publish() {
  context.run('publisher', () => bus.publish({ type: 'tick' }))
  return seen.splice(0)
}
