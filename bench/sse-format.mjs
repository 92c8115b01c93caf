/** Formats 200-byte events that have no cached JSON. V8 concatenates strings lazily, so the second row also encodes the result. */

import { formatSseFrame } from '../dist/sse.js'

const formatter = { name: 'formatSseFrame', format: formatSseFrame }
const template = { name: 'Bare template', format: formatWithTemplate }

export default {
  section: 'HTTP',
  sampling: { rounds: 3, warmups: 8, samples: 7 },
  prepare,
  rows: [
    { title: '`formatSseFrame`, 200-byte event', unit: 'ns', subject: formatter, baselines: [template] },
    {
      title: '… encoded as UTF-8',
      unit: 'ns',
      subject: { ...formatter, bytes: true },
      baselines: [{ ...template, bytes: true }],
    },
  ],
}

const BATCH = 1000

async function prepare({ format, batches = 20, bytes = false }) {
  verify(format)
  let id = 0

  function run() {
    const events = []
    for (let i = 0; i < BATCH; i++) events.push(handWritten(++id))
    let length = 0
    const start = performance.now()
    if (bytes) for (let i = 0; i < BATCH; i++) length += Buffer.from(format(events[i])).length
    else for (let i = 0; i < BATCH; i++) length += format(events[i]).length
    const took = performance.now() - start
    if (length < BATCH * 200) throw new Error(`${length} characters for ${BATCH} events`)
    return took
  }

  return {
    async sample() {
      let took = 0
      // Small batches, so that the events wait in the young generation and their collection is not in the figure.
      for (let batch = 0; batch < batches; batch++) took += run()
      return (took * 1e6) / (batches * BATCH)
    },
  }
}

function handWritten(id) {
  const event = { id, v: 1, type: 'chunk', data: { session: `s-${id % 97}`, text: '', done: false } }
  event.data.text =
    'the quick brown fox jumps over the lazy dog and goes on through the wood until evening falls, '
      .repeat(2)
      .slice(0, 200 - JSON.stringify(event).length)
  return event
}

function verify(format) {
  const event = handWritten(7)
  const json = JSON.stringify(event)
  if (json.length !== 200) throw new Error(`the event has ${json.length} bytes`)
  const text = format(event)
  if (text !== `id: 7\nevent: chunk\ndata: ${json}\n\n`) throw new Error(`unexpected frame: ${text}`)
}

function formatWithTemplate(frame) {
  return `id: ${frame.id}\nevent: ${frame.type}\ndata: ${JSON.stringify(frame)}\n\n`
}
