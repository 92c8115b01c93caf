/** The page: one connection carries the jobs, and the messages and presence of the selected room. */
import { connectChannels } from '/dist/client.js'
import { createStore } from '/dist/state.js'
import { board, KINDS } from './board.js'
import { isValid, MAX_NAME_LENGTH } from './chat.js'
import { showRooms } from './room.js'
import { element, number, write } from './text.js'

const requested = new URLSearchParams(location.search).get('user')
const me = isValid(requested, MAX_NAME_LENGTH) ? requested : `Guest ${100 + Math.floor(900 * Math.random())}`
const query = `?${new URLSearchParams({ user: me })}`
history.replaceState(null, '', query)

const events = connectChannels(`events${query}`)
const store = createStore(events.channel('jobs'), board)
const part = (name) => document.getElementById(name)

function jobRow({ id, kind, server, percent }) {
  const row = element('li')
  const bar = element('progress')
  bar.max = 100
  bar.value = percent
  bar.setAttribute('aria-label', `${kind} ${id}`)
  row.append(element('b', '', kind), element('span', 'by', `server ${server}`), bar)
  return row
}

function show() {
  const { running, finished } = store.getSnapshot()
  write(part('status'), store.error ? String(store.error) : store.status)
  part('status').dataset.status = store.status
  part('stop').disabled = store.status !== 'live'
  part('running').replaceChildren(...Object.values(running).map(jobRow))
  for (const kind of KINDS) write(part(kind), number(finished[kind]))
}

store.subscribe(show)
show()
showRooms(events, me)

Object.assign(part('name'), { value: me, maxLength: MAX_NAME_LENGTH })
part('name').addEventListener('change', ({ target }) => {
  location.search = new URLSearchParams({ user: target.value.trim() })
})
part('stop').addEventListener('click', () => fetch('stop', { method: 'POST' }))

const server = `server ${await (await fetch('name')).text()}`
write(part('server'), server)
write(part('stop-label'), `Stop ${server}`)
document.title = `resumable-bus, board on ${server}`
