/** Follows the rooms in its URL: over one connection, or with `separately` each over its own. */

import { connectChannels } from '../../src/client/index.ts'
import { createStore } from '../../src/extensions/state/index.ts'
import { digest } from './tabs-state.ts'

const query = new URLSearchParams(location.search)
const api = query.get('api') ?? ''
const events = connectChannels(`${api}/events`)
const stores = (query.get('rooms') ?? '')
  .split(',')
  .map((name) => createStore(query.has('separately') ? `${api}/rooms/${name}` : events.channel(name), digest))

Object.assign(window, {
  states: () => stores.map((store) => (store.status === 'live' ? store.getSnapshot() : store.status)),
})
addEventListener('pageshow', ({ persisted }) => Object.assign(window, { wasRestored: persisted }))
