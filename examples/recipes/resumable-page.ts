// Manual: docs/guides/resumable-responses.md
import { resumingFetch } from 'resumable-bus/fetch'

const chatFetch = resumingFetch({ onAbort: 'detach', assumeResumable: true })
const output = document.querySelector('output') as HTMLOutputElement

async function show(init?: RequestInit) {
  try {
    const response = await chatFetch('/chat/1', init)
    if (response.status === 204) return // no run in progress: load the saved messages here
    if (!response.ok || !response.body) throw new Error(`HTTP ${response.status}`)
    output.replaceChildren()
    const reader = response.body.pipeThrough(new TextDecoderStream()).getReader()
    for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) output.append(chunk.value)
  } catch (error) {
    output.append((error as { code?: string }).code === 'run_stopped' ? '[stopped]' : '[failed]')
  }
}

document
  .querySelector('#send')
  ?.addEventListener('click', () => show({ method: 'POST', body: 'one two three' }))
document.querySelector('#stop')?.addEventListener('click', chatFetch.stop)
await show() // after a reload, replays the current run from its start
