// See README.md in this folder.
import { SseHttpError, watchBus } from 'resumable-bus/client'
import type { Events } from './server.ts'

const element = (selector: string) => document.querySelector(selector) as HTMLElement

watchBus<Events>('/events', {
  lastEventId: 0,
  maxRetryMs: 5000,
  onReset: () => element('ul').replaceChildren(), // after a gap, all retained events follow
  onEvent({ data }) {
    element('ul').appendChild(document.createElement('li')).textContent = `${data.from}: ${data.text}`
  },
  onStatus(status, error) {
    element('output').textContent = status
    if (error instanceof SseHttpError && error.status === 401) {
      element('main').remove()
      element('form').hidden = false
    }
  },
})

document.addEventListener('submit', async (event) => {
  event.preventDefault()
  const form = event.target as HTMLFormElement
  const body = JSON.stringify(Object.fromEntries(new FormData(form)))
  const response = await fetch(form.action, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body,
  })
  if (response.ok) location.reload()
  else alert(`HTTP ${response.status}`)
})
