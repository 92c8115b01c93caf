/** The two readers of the one stream, each in its panel: `{ stream, show(stats) }`. */
import * as marks from './marks.js'
import { createPanel } from './panel.js'
import { counts, cursorOf } from './reducer.js'
import { openStore } from './store.js'
import { openStream } from './stream.js'
import { number, seconds, write } from './text.js'

/** The browser's own. It makes a state of what came, and has nothing to load one with. */
export function showNative(root, template, reader, url, { onMark, onChange }) {
  const panel = createPanel(root, template, reader, onMark)
  const { ledger } = panel
  let state = counts.initial

  const stream = openStream(url, {
    onOpen(resumedFrom) {
      panel.mark(resumedFrom === undefined ? marks.opened() : marks.reconnected(resumedFrom))
      onChange()
    },
    onEvent(json, cursor, delivery) {
      panel.arrived(cursor, delivery === 'replayed')
      state = counts.reduce(state, JSON.parse(json))
      panel.list({ json, cursor, delivery })
      onChange()
    },
    onControl: panel.control,
    onCursor(cursor) {
      panel.moved(cursor)
      onChange()
    },
    onLost(cursor, toldWhy) {
      panel.mark(marks.lost(cursor, toldWhy, 'The browser reconnects automatically.'))
    },
    onGaveUp: () => panel.mark(marks.gaveUp()),
  })

  return {
    stream,
    note: panel.note,
    show(stats) {
      const { epoch, lastId } = ledger
      panel.show(stream, { ...state, epoch, lastId }, stats)
    },
  }
}

/** The package's own, whose state is the server's. */
export function showStore(root, template, reader, url, { onMark, onChange }) {
  const panel = createPanel(root, template, reader, onMark)
  const { parts } = panel
  parts['basis-text'].hidden = true
  parts['basis-figures'].hidden = false
  let states = 0

  const stream = openStore(url, {
    onState(state) {
      states += 1
      panel.jumped(cursorOf(state), state.total)
      panel.mark(marks.stateCame(state))
    },
    onEvent(event, cursor) {
      panel.arrived(cursor, false)
      panel.list({ event, cursor, delivery: 'applied' })
    },
    onOpen: (resumedFrom) => panel.mark(marks.asked(resumedFrom)),
    onLost(cursor, { attempt, delayMs }) {
      panel.mark(marks.lost(cursor, false, `Attempt ${attempt} follows in ${seconds(delayMs)}.`))
    },
    onChange,
  })

  return {
    stream,
    note: panel.note,
    show(stats) {
      const { reconnects, retry } = stream.figures
      panel.show(stream, stream.state, stats)
      write(parts['basis-name'], 'Server snapshot')
      write(parts.states, number(states))
      write(parts.reconnects, number(reconnects))
      write(parts.retry, retry ? `attempt ${retry.attempt}, ${seconds(retry.delayMs)}` : '–')
    },
  }
}
