/**
 * Ten sessions of one agent, each over a WebSocket.
 *
 * Their IDs are in the page's URL. So after a reload, and in a second tab with that URL, the page loads the same sessions.
 */
import { createAcpWebSocketStream } from '/dist/acp.js'
import { attach } from './client.js'
import { keepDraft } from './draft.js'
import { createTranscript } from './transcript.js'

const COUNT = 10
/** The bridge may still have the prompt, waiting for another turn. */
const RESTORED = 'Waiting since before the reload. If the agent is idle, ask again.'

const elements = Object.fromEntries(
  [...document.querySelectorAll('[id]')].map((element) => [element.id, element]),
)
const ids = location.hash.slice(1).split(',').map(decodeURIComponent)
const panes = []
let version
/** The last prompt has not ended in all sessions. */
let isAsking = false

keepDraft(elements.prompt)

function addPane(cwd, sessionId) {
  const article = elements.session.content.cloneNode(true).firstElementChild
  article.querySelector('h2').textContent = `Session ${panes.length + 1}`
  elements.sessions.append(article)
  const transcript = createTranscript(article.querySelector('.turns'))
  const session = attach(createAcpWebSocketStream(new URL('acp', location.href)), transcript, {
    cwd,
    sessionId,
    onInitialized({ protocolVersion }) {
      version = protocolVersion
    },
    onChange({ turn }) {
      article.dataset.state = turn.state === 'running' ? 'working' : 'ready'
      showState()
    },
  })
  panes.push({ session, transcript })
  const saved = JSON.parse(sessionStorage.getItem(`waiting ${sessionId}`))
  if (saved) void showWaiting({ session, transcript }, { ...saved, note: RESTORED })
}

/** Saves the prompt for as long as it waits, so that the page still shows it after a reload. */
async function showWaiting({ session, transcript }, prompt, turn) {
  const key = `waiting ${session.state.sessionId}`
  const { text, earlier = transcript.countPrompts(text), note } = prompt
  const saved = JSON.stringify({ text, earlier, id: Math.random() })
  sessionStorage.setItem(key, saved)
  await transcript.showWaiting(text, turn, { earlier, note })
  // Unless a later prompt has replaced it.
  if (sessionStorage.getItem(key) === saved) sessionStorage.removeItem(key)
}

function showState() {
  const states = panes.map(({ session }) => session.state)
  const closed = states.find(({ status }) => status === 'closed')
  const isLoading = states.some(({ status }) => status === 'loading')
  elements.send.disabled = isLoading || closed !== undefined || isAsking
  if (closed) elements.state.textContent = closed.error.message
  else if (states.some(({ isReconnecting }) => isReconnecting)) elements.state.textContent = 'Reconnecting'
  else if (!isLoading) elements.state.textContent = `Connected, ACP version ${version}`
  if (isLoading || closed) return
  const hash = `#${states.map(({ sessionId = '' }) => encodeURIComponent(sessionId)).join(',')}`
  if (hash !== location.hash) history.replaceState(null, '', hash)
  elements.second.href = location.href
}

// The text stays in the input, so the second click of a double click would send it again.
elements.send.addEventListener('click', (event) => event.detail > 1 && event.preventDefault())
elements.ask.addEventListener('submit', async (event) => {
  event.preventDefault()
  const text = elements.prompt.value.trim()
  if (text === '') return
  isAsking = true
  showState()
  await Promise.all(
    panes.map(({ session, transcript }) => {
      const turn = session
        .prompt(text)
        .catch(({ message }) => transcript.addError('The prompt failed.', message))
      void showWaiting({ session, transcript }, { text }, turn)
      return turn
    }),
  )
  isAsking = false
  showState()
})

try {
  const { cwd } = await (await fetch('agent')).json()
  for (let index = 0; index < COUNT; index++) addPane(cwd, ids[index])
} catch ({ message }) {
  elements.state.textContent = message
}
