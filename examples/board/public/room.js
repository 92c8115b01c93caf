/** The chat panel: messages, who is typing and who is online. */
import { createStore } from '/dist/state.js'
import { chat, MAX_TEXT_LENGTH, ROOMS } from './chat.js'
import { online } from './online.js'
import { element, write } from './text.js'

const TYPING_EVERY_MS = 1000
const TYPING_EXPIRY_MS = 3000

const part = (name) => document.getElementById(name)

function messageRow({ user, text }) {
  const row = element('li')
  row.append(element('b', '', user), element('span', '', text))
  return row
}

/** Shows a room until the returned function is called. */
function enter(events, room, me) {
  const typing = new Map()

  function setTyping(user, isTyping) {
    clearTimeout(typing.get(user))
    if (isTyping) typing.set(user, setTimeout(setTyping, TYPING_EXPIRY_MS, user, false))
    else typing.delete(user)
    const users = [...typing.keys()]
    const verb = users.length > 1 ? 'are' : 'is'
    write(part('typing'), users.length > 0 ? `${users.join(', ')} ${verb} typing…` : '')
  }

  const messages = createStore(events.channel(`messages:${room}`), {
    ...chat,
    onEphemeral({ type, data: user }) {
      if (type === 'typing' && user !== me) setTyping(user, true)
    },
  })
  const users = createStore(events.channel(`presence:${room}`), online)

  function showMessages() {
    const list = messages.getSnapshot()
    part('messages').replaceChildren(...list.map(messageRow))
    part('messages').scrollTop = part('messages').scrollHeight
    setTyping(list.at(-1)?.user, false)
  }

  function showUsers() {
    const names = [...users.getSnapshot()].sort()
    part('online').replaceChildren(...names.map((name) => element('li', '', name)))
    part('online').dataset.status = users.status
  }

  let lastStatus
  function clearProblemOnReconnect() {
    if (messages.status === 'live' && lastStatus !== 'live') write(part('problem'), '')
    lastStatus = messages.status
  }

  messages.subscribe(showMessages)
  messages.subscribe(clearProblemOnReconnect)
  users.subscribe(showUsers)
  showMessages()
  showUsers()

  return () => {
    messages.close()
    users.close()
    for (const user of typing.keys()) setTyping(user, false)
  }
}

export function showRooms(events, me) {
  const input = part('text')
  let room
  let leave
  let typedAt = -Infinity

  function select(name) {
    if (name === room) return
    leave?.()
    room = name
    leave = enter(events, room, me)
    input.placeholder = `Message #${room}`
    for (const button of part('rooms').children) button.ariaPressed = String(button.value === room)
  }

  async function post(kind, body) {
    const url = `rooms/${room}/${kind}?${new URLSearchParams({ user: me })}`
    const response = await fetch(url, { method: 'POST', body }).catch(() => undefined)
    return response?.ok
  }

  for (const name of ROOMS) {
    const button = Object.assign(element('button', '', `#${name}`), { type: 'button', value: name })
    button.addEventListener('click', () => select(name))
    part('rooms').append(button)
  }
  select(ROOMS[0])

  input.maxLength = MAX_TEXT_LENGTH
  input.addEventListener('input', () => {
    if (performance.now() - typedAt < TYPING_EVERY_MS) return
    typedAt = performance.now()
    post('typing')
  })

  part('compose').addEventListener('submit', async (event) => {
    event.preventDefault()
    const text = input.value.trim()
    if (!text) return
    input.value = ''
    const isSent = await post('messages', text)
    if (!isSent) input.value ||= text
    write(part('problem'), isSent ? '' : 'The message could not be sent. Try again.')
  })
}
