// Manual: docs/guides/acp.md
// The form for a prompt. Until the conversation shows a prompt, its text is visible and survives a reload.
import type { AttachedState } from 'resumable-bus/acp'
import { add } from './dom.js'
import { storage } from './sessions.js'
import { countPrompts, waitingList } from './view.js'

/** `copies`: how often the conversation has this text once the prompt has arrived. Unknown while the history loads. */
type Prompt = { text: string; copies?: number }
type Saved = { draft: string; prompts: Prompt[] }

const RESTORED =
  'This prompt was waiting when the page was left. It has not appeared in the conversation yet, and can be sent again once the agent is idle.'

// After `main`, so that Tab and Enter in the prompt cannot reach a dialog.
const form = add(document.body, 'form')
const input = add(form, 'textarea', { name: 'text', ariaLabel: 'Prompt', required: true })
const send = add(form, 'button', { name: 'send', textContent: 'Send' })
const problem = add(form, 'output', { name: 'problem' })

const waiting = new Map<Prompt, HTMLElement>()
/** These were waiting before a reload, and are back in the input. They may still arrive. */
let restored: Prompt[] = []
/** In `storage`. Undefined until the bridge has named the user, and after a logout. */
let key: string | undefined
let firstSessionId: string | undefined
let isLoggedOut = false
let lastState: AttachedState | undefined
/** A notice has named an error of the conversation since the last prompt was sent. */
let hasNotice = false

const keyOf = (owner = '', sessionId = '') => `draft ${owner} ${sessionId}`
const isLive = () => lastState?.status === 'live'
const isIdle = () => isLive() && lastState?.turn.state !== 'running'
const joined = (...texts: string[]) => texts.filter(Boolean).join('\n')
const textOf = (prompts: Prompt[]) => joined(...prompts.map(({ text }) => text))
const hasArrived = ({ text, copies = Infinity }: Prompt) => countPrompts(text) >= copies

export function offerForm(sessionId: string | undefined, ask: (text: string) => Promise<unknown>) {
  firstSessionId = sessionId
  form.onsubmit = async (event) => {
    event.preventDefault()
    // The bridge may still have a restored prompt, waiting for the running turn.
    const prompt = { text: isIdle() ? input.value : typedText() }
    if (!prompt.text.trim()) return
    if (isIdle()) restored = []
    const entry = add(waitingList, 'p', { className: 'waiting', textContent: prompt.text })
    add(entry, 'small', { textContent: 'Waiting…' })
    waiting.set(prompt, entry)
    send.disabled = true
    input.value = textOf(restored)
    problem.value = ''
    hasNotice = lastState?.error !== undefined
    refreshPrompts()
    try {
      await ask(prompt.text)
    } catch (error) {
      if (isLoggedOut) return
      const { message } = error as Error
      if (!hasNotice && message !== lastState?.turn.error?.message) problem.value = message
      input.value = joined(prompt.text, input.value) // with what the user has typed since
    }
    stopWaiting(prompt)
    send.disabled = false
    save()
  }
}

input.oninput = () => {
  send.disabled = false // `ask` lasts the whole turn
  save()
}
input.onkeydown = (event) => {
  const isComposing = event.isComposing || event.keyCode === 229 // Safari sets only the key code
  // A touch keyboard has no Shift+Enter for a new line.
  if (event.key !== 'Enter' || event.shiftKey || isComposing || matchMedia('(pointer: coarse)').matches)
    return
  event.preventDefault()
  send.click()
}

export function followState(state: AttachedState) {
  const { owner, sessionId, status, error } = state
  // The tab may have had another user, so the storage is used only once the bridge has said who this is.
  const isUserKnown = owner !== undefined || (status !== 'loading' && status !== 'closed')
  if (isUserKnown && !isLoggedOut && !key) moveTo(keyOf(owner, firstSessionId))
  if (key && sessionId) moveTo(keyOf(owner, sessionId))
  lastState = state
  hasNotice ||= error !== undefined
  refreshPrompts()
}

/** Adds the text that was saved under the new key. */
function moveTo(newKey: string) {
  if (newKey === key) return
  if (key) storage.removeItem(key)
  key = newKey
  const saved = storage.getItem(key)
  if (!saved) return
  const { draft, prompts }: Saved = JSON.parse(saved)
  const typed = typedText()
  restored = [...prompts, ...restored]
  input.value = joined(textOf(restored), draft, typed)
}

/** Call this when the user's messages have changed. */
export function refreshPrompts() {
  if (!isLive()) return save()
  const earlier = new Map<string, number>()
  for (const prompt of waiting.keys()) {
    prompt.copies ??= (earlier.get(prompt.text) ?? countPrompts(prompt.text)) + 1
    earlier.set(prompt.text, prompt.copies)
    if (hasArrived(prompt)) stopWaiting(prompt)
  }
  const typed = typedText()
  const rest = restored.filter((prompt) => !hasArrived(prompt))
  if (rest.length < restored.length) input.value = joined(textOf(rest), typed)
  restored = rest
  save()
}

function stopWaiting(prompt: Prompt) {
  waiting.get(prompt)?.remove()
  waiting.delete(prompt)
}

/** The input without the restored prompts. Once the user has edited those, they count as typed. */
function typedText() {
  if (!`${input.value}\n`.startsWith(`${textOf(restored)}\n`)) restored = []
  return restored.length > 0 ? input.value.slice(textOf(restored).length + 1) : input.value
}

function save() {
  if (!key) return
  const saved: Saved = { draft: typedText(), prompts: [...restored, ...waiting.keys()] }
  if (restored.length > 0) problem.value = RESTORED
  else if (problem.value === RESTORED) problem.value = ''
  storage.removeItem(key)
  try {
    if (saved.draft || saved.prompts.length > 0) storage.setItem(key, JSON.stringify(saved))
  } catch {
    // A full storage must not keep the user from sending.
  }
}

export function clearForm() {
  key = undefined
  isLoggedOut = true
  restored = []
  input.value = problem.value = ''
  for (const prompt of waiting.keys()) stopWaiting(prompt)
}
