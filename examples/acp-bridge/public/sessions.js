/**
 * Ten sessions of one agent over one WebSocket.
 *
 * Their IDs are in the page's URL. So after a reload, and in a second tab with that URL, the page loads the same sessions.
 */
import { createAcpWebSocketStream } from '/dist/acp.js'
import { connect } from './client.js'
import { createTranscript } from './transcript.js'

const COUNT = 10

const elements = Object.fromEntries(
  [...document.querySelectorAll('[id]')].map((element) => [element.id, element]),
)

async function start() {
  const { cwd } = await (await fetch('agent')).json()
  const client = await connect(createAcpWebSocketStream(new URL('acp', location.href)), { cwd })
  const ids = location.hash.slice(1).split(',').map(decodeURIComponent)
  const open = async (id, view) => (id && (await client.loadSession(id, view))) || client.createSession(view)
  const sessions = await Promise.all(Array.from({ length: COUNT }, (_, n) => open(ids[n], createView(n + 1))))
  history.replaceState(null, '', `#${sessions.map(({ id }) => encodeURIComponent(id)).join(',')}`)

  elements.second.href = location.href
  elements.send.disabled = false
  elements.state.textContent = `Connected, ACP version ${client.version}`
  elements.ask.addEventListener('submit', (event) => {
    event.preventDefault()
    for (const session of sessions) session.prompt(elements.prompt.value)
  })
  await client.ended
}

function createView(number) {
  const article = elements.session.content.cloneNode(true).firstElementChild
  article.querySelector('h2').textContent = `Session ${number}`
  elements.sessions.append(article)
  return Object.assign(createTranscript(article.querySelector('.turns')), {
    setWorking(isWorking) {
      article.dataset.state = isWorking ? 'working' : 'ready'
    },
  })
}

start().catch(({ message }) => {
  elements.send.disabled = true
  elements.state.textContent = message
})
