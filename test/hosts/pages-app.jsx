/** The page of pages.test.ts. It renders the files of docs/guides/pages.md, and reports what it receives, requests and shows. */

import { onlineManager, QueryClient, QueryClientProvider, useQuery } from '@tanstack/react-query'
import { StrictMode, useEffect, useLayoutEffect, useState } from 'react'
import { flushSync } from 'react-dom'
import { createRoot } from 'react-dom/client'
import { connectChannels, watchBus } from 'resumable-bus/client'
import { mount as mountSvelte, unmount as unmountSvelte } from 'svelte'
import { createApp } from 'vue'
import SvelteInbox from './Inbox.svelte'
import VueInbox from './Inbox.vue'
import { Tasks } from './tasks.tsx'
import { useLiveQuery } from './use-live-query.ts'

const container = document.querySelector('main')
let stop = () => {}
let log = []
let client

/** What the manual warns against. */
function useInvalidatedQuery(events, name, queryKey, queryFn) {
  const query = useQuery({ queryKey, queryFn })
  const [status, onStatus] = useState('connecting')
  const reload = () => client.invalidateQueries()
  useEffect(
    () => watchBus(events.channel(name), { onReset: reload, onEvent: reload, onStatus }),
    [events, name],
  )
  return { ...query, isLive: status === 'live' && query.isSuccess && query.fetchStatus === 'idle' }
}

function reportingFetch(report) {
  return async (url, init) => {
    const response = await fetch(url, init)
    const decoder = new TextDecoder()
    const transform = (bytes, controller) => {
      report({ kind: 'received', text: decoder.decode(bytes) })
      controller.enqueue(bytes)
    }
    return new Response(response.body.pipeThrough(new TransformStream({ transform })), response)
  }
}

function startQueries(isNaive) {
  stop()
  const entries = []
  log = entries
  const report = (entry) => entries.push(entry)
  // The least forgiving defaults: nothing refetches unless the hook asks for it.
  client = new QueryClient({ defaultOptions: { queries: { staleTime: Infinity, retry: false } } })
  const events = connectChannels('/events', { fetch: reportingFetch(report), limitConnections: false })
  const useHook = isNaive ? useInvalidatedQuery : useLiveQuery
  const root = createRoot(container)

  async function load(project) {
    report({ kind: 'request', project })
    try {
      const response = await fetch(`/versions/${project}`, { cache: 'no-store' })
      return await response.json()
    } finally {
      report({ kind: 'response', project })
    }
  }

  function View({ project, keySuffix }) {
    const { data, isLive } = useHook(events, project, ['version', project, keySuffix], () => load(project))
    useLayoutEffect(() => void report({ kind: 'render', project, version: data?.version, isLive }))
    return null
  }

  window.show = (projects, keySuffix) => {
    const views = projects.map((project, position) => (
      <View key={String(position)} project={project} keySuffix={keySuffix} />
    ))
    const app = <QueryClientProvider client={client}>{views}</QueryClientProvider>
    flushSync(() => root.render(<StrictMode>{app}</StrictMode>))
  }
  stop = () => {
    root.unmount()
    events.close()
    client.clear()
  }
}

const task = () =>
  new Promise((resolve) => {
    const { port1, port2 } = new MessageChannel()
    port1.onmessage = resolve
    port2.postMessage(0)
  })

/** TanStack Query notifies React in a timer, and React renders and runs effects in later tasks. */
async function takeLog() {
  let length
  do {
    length = log.length
    await new Promise((resolve) => setTimeout(resolve))
    await task()
    await task()
  } while (length !== log.length)
  return log.splice(0)
}

const components = {
  react() {
    const root = createRoot(container)
    root.render(
      <StrictMode>
        <Tasks project="website" />
      </StrictMode>,
    )
    return () => root.unmount()
  },
  vue() {
    const app = createApp(VueInbox)
    app.mount(container)
    return () => app.unmount()
  },
  svelte() {
    const app = mountSvelte(SvelteInbox, { target: container })
    return () => unmountSvelte(app)
  },
}

Object.assign(window, {
  startQueries,
  takeLog,
  setOnline: (isOnline) => onlineManager.setOnline(isOnline),
  mount(name) {
    stop()
    stop = components[name]()
  },
  unmount() {
    stop()
    stop = () => {}
  },
})
