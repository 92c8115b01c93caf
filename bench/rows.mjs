/**
 * CPU time to import rows by ID, one event for each, into a projection, a store, and a React page in Chromium. The server of the
 * last two is another process, and is not measured. Their listener and component list the keys of every state that they are told of.
 * The stored projection includes storing the events, and its last save.
 */

import { once } from 'node:events'
import { createServer } from 'node:http'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { EventBus } from '../dist/index.js'
import { serveSse } from '../dist/node.js'
import { createSqliteBus } from '../dist/sqlite.js'
import { createProjection, createStore, rowReducer } from '../dist/state.js'
import { forkCompanion, temporaryDatabase } from './harness/tools.mjs'

const SIZES = [2000, 20_000, 200_000]
const ROWS_PER_TURN = 100

const TARGETS = [
  { title: 'a projection', open: openProjection },
  { title: 'a projection with `storeAs` on SQLite', open: openStoredProjection },
  { title: 'a store', open: openStore },
  { title: 'a React page', open: openPage },
]

export default TARGETS.map(({ title, open }) => {
  const subject = { name: 'rowReducer', sizes: SIZES }
  // With more rows, it takes minutes.
  const spread = { name: 'Spreading the state', sizes: SIZES.slice(0, 1), spreads: true }
  return {
    section: 'Live state',
    sampling: { rounds: 1, warmups: 1, samples: 5 },
    execArgv: ['--expose-gc'],
    prepare: (contender) => prepare(open, contender),
    rows: SIZES.map((size, index) => ({
      title: `Import of ${size.toLocaleString('en-US')} rows into ${title}, CPU`,
      unit: 'ms',
      pick: (times) => times[index],
      subject,
      baselines: index === 0 ? [spread] : [],
    })),
  }
})

async function prepare(open, { sizes, spreads = false }) {
  const cpuMsOfImport = await open(spreads)
  return {
    async sample() {
      const times = []
      for (const size of sizes) {
        globalThis.gc()
        times.push(await cpuMsOfImport(size))
      }
      return times
    },
  }
}

/** The page gets the source of this function. */
function ordersOf(spreads, onEvent) {
  const changes = (_rows, { data }) => {
    onEvent?.()
    return { [data.id]: data }
  }
  return {
    initial: {},
    reduce: spreads ? (rows, event) => ({ ...rows, ...changes(rows, event) }) : rowReducer(changes),
  }
}

async function publishRows(bus, size) {
  let published
  for (let n = 1; n <= size; n++) {
    const data = { id: `order-${n}`, customer: `Customer ${n % 997}`, status: 'placed', total: n % 500 }
    published = bus.publish({ type: 'order', data })
    if (n % ROWS_PER_TURN === 0) await nextTurn()
  }
  await published
}

async function cpuMsOf(task) {
  const start = process.cpuUsage()
  await task()
  const { user, system } = process.cpuUsage(start)
  return (user + system) / 1000
}

/** A client that had fallen back to a snapshot would have done less work. */
function checkCount(what, count, size) {
  if (count !== size) throw new Error(`${count} ${what} instead of ${size}`)
}

function openProjection(spreads) {
  return async (size) => {
    const bus = new EventBus()
    const projection = createProjection(bus, ordersOf(spreads))
    const ms = await cpuMsOf(async () => {
      await publishRows(bus, size)
      checkCount('rows', Object.keys(projection.value).length, size)
    })
    bus.close()
    return ms
  }
}

function openStoredProjection(spreads) {
  const file = temporaryDatabase()
  let imports = 0
  return (size) => {
    const bus = createSqliteBus({ file, key: `import-${imports++}` })
    const projection = createProjection(bus, { ...ordersOf(spreads), storeAs: 'orders' })
    return cpuMsOf(async () => {
      await projection.ready
      await publishRows(bus, size)
      checkCount('rows', Object.keys(projection.value).length, size)
      await bus.close()
    })
  }
}

async function openStore(spreads) {
  const server = await startServer()
  return async (size) => {
    let events = 0
    const store = createStore(
      `${server.url}/events`,
      ordersOf(spreads, () => events++),
    )
    await store.ready
    const complete = new Promise((resolve, reject) => {
      store.subscribe(() => {
        if (store.error) reject(store.error)
        else if (Object.keys(store.getSnapshot()).length === size) resolve()
      })
    })
    const ms = await cpuMsOf(() => Promise.all([server.importRows(size), complete]))
    checkCount('events', events, size)
    store.close()
    await server.reset()
    return ms
  }
}

const pageSource = (spreads) => `
  import { createElement as h, useSyncExternalStore } from 'react'
  import { createRoot } from 'react-dom/client'
  import { createStore, rowReducer } from '../dist/state.js'

  globalThis.events = 0
  const store = createStore('/events', (${ordersOf})(${spreads}, () => globalThis.events++))
  globalThis.ready = store.ready

  function Orders() {
    const rows = useSyncExternalStore(store.subscribe, store.getSnapshot)
    const ids = Object.keys(rows)
    const latest = ids.slice(-50).map((id) => h('li', { key: id }, rows[id].customer, ': ', rows[id].total))
    return h('main', null, h('h1', null, ids.length), h('ul', null, latest))
  }
  createRoot(document.querySelector('div')).render(h(Orders))`

/** Measures all threads of the page's process. The page shows the number of rows, and the latest 50. */
async function openPage(spreads) {
  const [{ build }, { chromium }] = await Promise.all([import('esbuild'), import('playwright-core')])
  const { outputFiles } = await build({
    stdin: { contents: pageSource(spreads), resolveDir: fileURLToPath(new URL('.', import.meta.url)) },
    define: { 'process.env.NODE_ENV': '"production"' },
    bundle: true,
    write: false,
    logLevel: 'error',
  })
  const server = await startServer()
  const browser = await chromium.launch({ executablePath: process.env.CHROMIUM_PATH ?? '/usr/bin/chromium' })
  return async (size) => {
    const page = await browser.newPage()
    await page.goto(server.url)
    await page.addScriptTag({ content: outputFiles[0].text })
    await page.evaluate(() => globalThis.ready)
    const devtools = await page.context().newCDPSession(page)
    await devtools.send('Performance.enable')
    const cpuMs = async () => {
      const { metrics } = await devtools.send('Performance.getMetrics')
      return metrics.find(({ name }) => name === 'ProcessTime').value * 1000
    }
    const start = await cpuMs()
    const [events] = await Promise.all([page.evaluate(eventsOnceShown, size), server.importRows(size)])
    const ms = (await cpuMs()) - start
    checkCount('events', events, size)
    await page.close()
    await server.reset()
    return ms
  }
}

/** Runs in the page. Polling would cost it CPU. */
function eventsOnceShown(size) {
  return new Promise((resolve) => {
    const look = () => document.querySelector('h1')?.textContent === `${size}` && resolve(globalThis.events)
    new MutationObserver(look).observe(document, { subtree: true, childList: true, characterData: true })
    look()
  })
}

async function startServer() {
  const child = forkCompanion({ file: import.meta.url, main: serve })
  const [port] = await once(child, 'message')
  const ask = (message) => {
    child.send(message)
    return once(child, 'message')
  }
  return { url: `http://127.0.0.1:${port}`, importRows: (size) => ask(size), reset: () => ask('reset') }
}

export async function serve() {
  const open = () => {
    const bus = new EventBus({ ringSize: SIZES.at(-1) })
    return { bus, snapshot: createProjection(bus, ordersOf(false)) }
  }
  let orders = open()
  const server = createServer((req, res) => {
    if (req.url === '/events') void serveSse(orders.bus, req, res, { snapshot: orders.snapshot })
    else res.setHeader('content-type', 'text/html').end('<!doctype html><div></div>')
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  process.on('message', async (message) => {
    if (message === 'reset') {
      orders.bus.close()
      orders = open()
    } else await publishRows(orders.bus, message)
    process.send('done')
  })
  process.send(server.address().port)
}
