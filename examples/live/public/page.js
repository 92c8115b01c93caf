/** Ties the two readers, the server's figures and the buttons to the page. */
import { createChart } from './chart.js'
import { createControls } from './controls.js'
import { createLog } from './log.js'
import * as marks from './marks.js'
import { showNative, showStore } from './readers.js'
import { counted, element, number, write } from './text.js'

const STATS_EVERY_MS = 250
const NATIVE = { id: 'eventsource', name: 'EventSource', about: 'browser built-in' }
const STORE = { id: 'store', name: 'createStore', about: 'with snapshots' }
const COLOURS = { [NATIVE.id]: 0, [STORE.id]: 2 }
const NAMES = { [NATIVE.id]: NATIVE.name, [STORE.id]: STORE.name }

const page = Object.fromEntries([...document.querySelectorAll('[id]')].map((found) => [found.id, found]))
/** Tells the server which connections are this page's. */
const client = [...crypto.getRandomValues(new Uint8Array(10))].map((byte) => byte.toString(36)).join('')
const address = (path) => `${path}?client=${client}`
const eventsFor = ({ id }) => `${address('events')}&reader=${id}`

const log = createLog(page.happened)
const chart = createChart(page.chart)
const controls = createControls(page, press)
const handlers = { onMark, onChange: showSoon }

/** The server's last answer: undefined before the first one, null while it does not answer. */
let stats

const native = showNative(page.native, page.reader, NATIVE, eventsFor(NATIVE), handlers)
const store = showStore(page.store, page.reader, STORE, eventsFor(STORE), handlers)
const readers = [native, store]

function onMark(mark, reader) {
  log.add(mark, reader)
  showSoon()
}

async function press(action) {
  const mark = marks.pressed[action]
  log.add(mark)
  for (const { note } of readers) note(mark)
  try {
    await fetch(address(action), { method: 'POST' })
  } catch {
    // The next poll finds out that nobody answers, and says so.
  }
}

async function poll() {
  try {
    const answer = await fetch(address('stats'))
    stats = answer.ok ? await answer.json() : null
  } catch {
    stats = null
  }
  if (stats) {
    // This page first: its lines keep their colours and their places.
    const subscribers = stats.subscribers
      .map((one) => ({ ...one, name: nameOf(one), colour: one.you ? COLOURS[one.reader] : undefined }))
      .toSorted((one, other) => placeOf(one) - placeOf(other))
    chart.sample(subscribers, stats.bus.maxQueued)
    showLegend(subscribers)
    const { warned, resyncs } = stats.bus
    write(page.totals, `${number(warned)} warned, ${counted(resyncs, 'resync')}`)
    showSource(stats.source)
    write(page.history, historyInWords(stats.history))
  }
  show()
  setTimeout(poll, STATS_EVERY_MS)
}

const nameOf = ({ you, page, reader }) => (you ? NAMES[reader] : `page ${page}, ${NAMES[reader]}`)
const placeOf = ({ you, page, reader }) => (you ? 0 : 2 * page) + (reader === NATIVE.id ? 0 : 1)

let showing = false
function showSoon() {
  if (showing) return
  showing = true
  requestAnimationFrame(() => {
    showing = false
    show()
  })
}

function show() {
  for (const reader of readers) reader.show(stats)
  controls.show({
    isConnected: readers.some(({ stream: { phase } }) => phase === 'live' || phase === 'replaying'),
    isAnswering: Boolean(stats),
  })
}

function showSource({ kind, ended, lines, error }) {
  const input = `Standard input: ${counted(lines, 'line')}${ended ? ', ended' : ' so far'}`
  write(page.source, kind === 'input' ? input : 'System metrics, eight events per second')
  page.source.classList.toggle('ended', ended)
  page['stream-end'].hidden = !ended
  const why = error ? ` (${error})` : ''
  write(page['stream-end'], `Standard input has ended${why}. Retained events are still served.`)
}

/** `reason`: why it is in memory only. */
function historyInWords({ since, restarts, reason }) {
  if (reason) return `History in memory, lost on restart: ${reason}`
  const time = new Date(since).toLocaleTimeString('en-GB', { hour: '2-digit', minute: '2-digit' })
  const across = restarts > 0 ? `, across ${counted(restarts, 'server restart')}` : ''
  return `History retained since ${time}${across}`
}

function showLegend(subscribers) {
  page.legend.replaceChildren(
    ...subscribers.map(({ name, queued, isSilent }) => {
      const item = element('li')
      item.append(
        element('span', `swatch series-${chart.colourOf(name)}`),
        `${name} `,
        element('b', 'number', `${queued} / ${stats.bus.maxQueued}`),
        isSilent ? ' silent' : '',
      )
      return item
    }),
  )
}

show()
poll()
