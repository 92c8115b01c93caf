/** Formats results as Markdown. */
import { availableParallelism, cpus, totalmem } from 'node:os'
import { RESPONSE_SECONDS, ROUND_TRIP_MS } from './response-load.mjs'
import { MANY_USERS, STEP_SECONDS, USERS } from './room-load.mjs'
import { TOKENS_PER_SECOND } from './token-model.mjs'

/** Any other section follows these. */
const SECTION_ORDER = [
  'Busy room',
  'Many responses',
  'Event bus',
  'Users',
  'Memory',
  'HTTP',
  'ACP',
  'SQLite',
  'Redis',
  'PostgreSQL',
  'History',
  'Router',
  'Stored handlers',
]

/** How the names of baselines begin that someone could use instead. The rest are bare code or our own variants. */
const PEERS = [
  '`events.on',
  '`ws`',
  'better-sse',
  'BullMQ',
  'Bun',
  'Emittery',
  'EventEmitter2',
  'eventsource-parser',
  'it-pushable',
  'mitt',
  'nchan',
  'pg-boss',
  'Repeater',
  'resumable-stream',
  'RxJS',
  'SDK',
  'Socket.IO',
]
/** A smaller lead is within the noise. */
const LEAD_PERCENT = 5
const NOISE_PERCENT = 20

const SINGULAR = { timers: 'timer', bytes: 'byte' }

const RATIOS = `Parentheses give our result divided by the other. Lower is better, except for events/s.
Brackets give the range of the middle half of the samples, where that exceeds ${NOISE_PERCENT}% of the median.
A note after a name, such as "cannot replay", marks a comparison that is not like for like, because that contender does less work.`

const BUSY_ROOM = `In a busy room, users each POST one 200-byte event at a time to one server process, and every client reads every event.
Throughput counts the events that reach all clients when ${USERS} users never pause. Since a user waits for each commit, backends are compared at an offered rate instead.
Up to ${MANY_USERS} users share that rate, and latency counts from when an event was due.
Unless a row says otherwise, each load lasts ${STEP_SECONDS} s; above a server's throughput, latency would keep growing. The load generator shares the machine.`

const MANY_RESPONSES = `Each model response has one reader, and sends ${TOKENS_PER_SECOND} tokens a second for ${RESPONSE_SECONDS} s. Responses start at a steady rate on open connections, and are measured
once as many end as start. A proxy adds ${ROUND_TRIP_MS} ms to each round trip to Redis or PostgreSQL.
The time to the first byte runs from the request to the response headers, and includes creating the log. resumable-stream stores no tokens, and an app need not await it as we do here.
A first byte that takes seconds means that the machine cannot sustain that load.`

const STORED_HANDLERS = `One process works off a backlog of 12,000 events or jobs, with calls that do nothing. The queues have the same concurrency, and their defaults unless a name says otherwise.
They do more: they record each job's result, and share jobs among processes. By default, each pg-boss worker takes one job every 2 s, and \`burstWhenBatchFull\` removes that pause.
Its batches use that option too. BullMQ takes one job at a time, since only the commercial BullMQ Pro has batches. Concurrent requests can share a round trip.`

const CAPTIONS = {
  'Busy room':
    'Every client reads every event. See [the load and all figures](../../bench/results.md#busy-room).',
  'Many responses':
    'Each response has one reader. See [the load and all figures](../../bench/results.md#many-responses).',
}

/** What a reader of a section's table must know to compare its figures. */
const SECTION_NOTES = {
  'Busy room': BUSY_ROOM,
  'Many responses': `${MANY_RESPONSES}\nA page load is one call of \`replay\` in an idle process, without HTTP. For resumable-stream, it includes reading the chat's stream ID from Redis.`,
  'Event bus':
    'Of the other libraries, only RxJS keeps a history, in a `ReplaySubject`. The rest cannot replay, so they do less work.',
  ACP: 'A usual session has 10 turns with 20 KB of output each.',
  Router: 'The emitters in this section keep no history and cannot replay, so they do less work.',
  'Stored handlers': STORED_HANDLERS,
}

/** Of the rows in which a peer leads, those that most users would notice. Lower is better in each. */
const MAIN_LEADS = [
  'p99 latency, 1,000 clients, 20 events/s offered',
  '`serveSse` to 1,000 clients, CPU per delivery',
  'A bus for each of 1,000 users, CPU per event with its POST',
  '1,000 clients with 20 channels each, heap per additional channel',
  '1,000 responses at once, `resumable` on Redis, first byte',
]

const PEERS_AHEAD = `Another library or server beats the Result column by more than ${LEAD_PERCENT}% in these rows, and in others of [all results](../../bench/results.md).`

const METHOD = `Each contender runs in its own process. After a warm-up, contenders are sampled in turn, and consumers check
what they receive. Results are medians, and a time is elapsed time unless marked CPU. Network traffic uses loopback.
A "bare" baseline is minimal code without limits or error handling. Most other libraries are pinned in \`bench/package.json\`.`

const VARIATION = 'Results below a microsecond can vary by 10% or more between runs.'

/** @returns {string} */
export function describeMachine() {
  const cpu = cpus()[0]?.model.trim() ?? 'unknown CPU'
  const memory = Math.round(totalmem() / 2 ** 30)
  return `Node.js ${process.versions.node}, ${process.platform} ${process.arch}, ${availableParallelism()} cores (${cpu}), ${memory} GiB of RAM`
}

/** @param {{ command: string, machine: string, quick: boolean, rows: object[], failed: string[] }} run */
export function toMarkdown({ command, machine, quick, rows, failed }) {
  const blocks = [
    '# Benchmarks',
    `Generated from one run of \`${command}\` on ${machine}.`,
    METHOD,
    VARIATION,
    RATIOS,
  ]
  if (quick) blocks.push('**Smoke test: one sample, no warm-up. Do not quote these results.**')
  if (failed.length > 0) blocks.push(`**Incomplete run. Failed: ${failed.join(', ')}.**`)
  return `${[...blocks, ...sections(rows, (own) => [table(own)])].join('\n\n')}\n`
}

/**
 * The documentation page.
 * @param {{ rows: object[], charts: object[] }} results
 */
export function toPage({ rows, charts }) {
  const headlines = rows.filter(({ isHeadline }) => isHeadline)
  const leads = wherePeersLead(rows)
  const machines = [...new Set([...headlines, ...leads].map(({ machine }) => machine))]
  const blocks = [
    '# Benchmarks',
    RATIOS,
    table(headlines, machines),
    ...charts.flatMap(({ title, file, section }) => [`![${title}](${file})`, CAPTIONS[section]]),
    '[All results](../../bench/results.md) also cover the core, memory, ACP, each backend and bundle sizes.',
    '## Where peers are ahead',
    PEERS_AHEAD,
    table(leads, machines),
    '## Method',
    'Each row is from one run of `npm run bench -- --write`. Machines differ in speed, so compare figures only within a row.',
    machines.map((machine, index) => `${index + 1}. ${machine}`).join('\n'),
    METHOD,
  ]
  return `${blocks.filter(Boolean).join('\n\n')}\n`
}

/** Every row, by section and file. `recorded.mjs` reads this back. */
export function toFullResults(rows) {
  const method = `Each table is from one run of \`npm run bench -- --only <file>\`. Machines differ in speed, so compare figures only within a table.
[Benchmarks](../docs/internals/benchmarks.md#method) has the method. ${VARIATION}`
  return `${['# All benchmark results', `${method}\n${RATIOS}`, ...sections(rows, tablesByFile)].join('\n\n')}\n`
}

function tablesByFile(rows) {
  return [...new Set(rows.map(({ file }) => file))].flatMap((file) => {
    const own = rows.filter((row) => row.file === file)
    return [`From \`${file}\`, on ${own[0].machine}:`, table(own)]
  })
}

function wherePeersLead(rows) {
  const isAhead = (row, { name, median }) =>
    PEERS.some((peer) => name.startsWith(peer)) && ratioOf(row.median, median) > 1 + LEAD_PERCENT / 100
  return rows
    .filter(({ title }) => MAIN_LEADS.includes(title))
    .map((row) => ({ ...row, baselines: row.baselines.filter((other) => isAhead(row, other)) }))
    .filter(({ baselines }) => baselines.length > 0)
}

function sections(rows, tablesOf) {
  return [...new Set([...SECTION_ORDER, ...rows.map((row) => row.section)])].flatMap((section) => {
    const own = rows.filter((row) => row.section === section)
    return own.length > 0 ? [`## ${section}`, SECTION_NOTES[section], ...tablesOf(own)].filter(Boolean) : []
  })
}

/** With `machines`, a last column has the number of each row's machine in that list. */
function table(rows, machines) {
  const headers = ['Measurement', 'Result']
  if (rows.some(({ baselines }) => baselines.length > 0)) headers.push('Compared with')
  const body = rows.map((row) => cellsOf(row).slice(0, headers.length))
  if (machines) {
    headers.push('[Machine](#method)')
    for (const [index, { machine }] of rows.entries()) {
      body[index].push(machines.indexOf(machine) + 1)
    }
  }
  const line = (cells) => `| ${cells.join(' | ')} |`
  return [line(headers), `|${'---|'.repeat(headers.length)}`, ...body.map(line)].join('\n')
}

function cellsOf(row) {
  const comparisons = row.baselines.map((other) => {
    const ratio = ratioOf(row.median, other.median)
    return `${other.name}: ${quantity(other, row.unit)}${Number.isFinite(ratio) ? ` (${number(ratio)}×)` : ''}`
  })
  return [row.title, quantity(row, row.unit), comparisons.join('<br>')]
}

/** Divides the figures as they are printed, so that a reader gets the same result. */
function ratioOf(value, other) {
  const printed = (exact) => Number(number(exact).replaceAll(',', ''))
  return printed(value) / printed(other)
}

function quantity({ median, quartiles: [low, high] = [], printed }, unit) {
  if (printed) return printed
  const range =
    high - low > (Math.abs(median) * NOISE_PERCENT) / 100 ? ` [${number(low)}–${number(high)}]` : ''
  return `${number(median)} ${median === 1 ? (SINGULAR[unit] ?? unit) : unit}${range}`
}

function number(value) {
  if (value >= 100 || Number.isInteger(value)) return Math.round(value).toLocaleString('en')
  return value.toPrecision(value >= 1 ? 3 : 2)
}
