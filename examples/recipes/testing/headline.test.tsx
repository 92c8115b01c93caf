// @vitest-environment jsdom
// Manual: docs/guides/testing.md
import { useEffect, useState } from 'react'
import { createRoot } from 'react-dom/client'
import { EventBus } from 'resumable-bus'
import { watchBus } from 'resumable-bus/client'
import { sseResponse } from 'resumable-bus/web'
import { afterEach, expect, test, vi } from 'vitest'

function Headline() {
  const [text, setText] = useState('')
  useEffect(() => watchBus<{ news: string }>('/events', { onEvent: ({ data }) => setText(data) }), [])
  return <h1>{text}</h1>
}

afterEach(() => vi.unstubAllGlobals())

test('shows the news, and disconnects when it unmounts', async () => {
  const bus = new EventBus()
  vi.stubGlobal('fetch', async (url: string, init: RequestInit) => sseResponse(bus, new Request(url, init)))
  const container = document.createElement('div')
  const root = createRoot(container)
  root.render(<Headline />)
  await expect.poll(() => bus.subscriberCount).toBe(1) // a new client gets no earlier events

  bus.publish({ type: 'news', data: 'Hello' })
  await expect.poll(() => container.textContent).toBe('Hello')

  root.unmount()
  await expect.poll(() => bus.subscriberCount).toBe(0)
})
