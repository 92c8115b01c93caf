// Manual: docs/guides/acp.md
// One conversation as a store for any framework, in protocol version 1. It is connected while it has a subscriber.
import {
  client,
  type RequestPermissionOutcome,
  type RequestPermissionRequest,
  type SessionUpdate,
} from '@agentclientprotocol/sdk'
import {
  type AttachedSession,
  type AttachedState,
  attachSession,
  createAcpWebSocketStream,
} from 'resumable-bus/acp'

/** `id` and `status` are those of a tool call. */
type Entry = { role: 'user' | 'agent' | 'tool'; text: string; id?: string; status?: string }
type Dialog = RequestPermissionRequest & { choose(optionId: string): void }

/** A prompt that the conversation does not show yet. */
type Prompt = {
  text: string
  /** How often the conversation has this text once the prompt has arrived. Unknown while the history loads. */
  copies?: number
  /** Its connection has closed, so it is back in the draft. The bridge may still run it. */
  isReturned?: boolean
}

export function createChat(cwd: string, sessionId: string | null, url = '/acp') {
  const listeners = new Set<() => void>()
  let session: AttachedSession<unknown> | undefined
  let prompts: Prompt[] = []
  let owner: string | undefined
  let storageKey: string | undefined
  let chat = {
    state: undefined as AttachedState | undefined,
    entries: [] as Entry[],
    dialogs: [] as Dialog[],
    waiting: [] as string[],
    draft: '',
    canSend: false,
    /** Why the last prompt or answer failed, unless `state` says so. */
    problem: '',
  }

  function update(change: Partial<typeof chat>) {
    let { state, entries, draft, problem } = { ...chat, ...change }
    const isRunning = state?.turn.state === 'running'
    if (state && state.status !== 'loading' && !isRunning) entries = endCalls(entries)
    if (state?.status === 'live') draft = removeArrived(entries, draft)
    if (problem === state?.turn.error?.message) problem = ''
    const waiting = prompts.filter(({ isReturned }) => !isReturned).map(({ text }) => text)
    const mayRepeat = isRunning && prompts.some(({ text, isReturned }) => isReturned && draft.includes(text))
    const canSend = draft.trim() !== '' && !mayRepeat
    chat = { ...chat, ...change, entries, waiting, draft, problem, canSend }
    save()
    for (const listener of listeners) listener()
  }

  /** Returns the draft without the prompts that have arrived. */
  function removeArrived(entries: Entry[], draft: string) {
    const earlier = new Map<string, number>()
    for (const prompt of prompts) {
      const count = entries.filter(({ role, text }) => role === 'user' && text === prompt.text).length
      prompt.copies ??= (earlier.get(prompt.text) ?? count) + 1
      earlier.set(prompt.text, prompt.copies)
      if (count < prompt.copies) continue
      prompts = prompts.filter((other) => other !== prompt)
      if (prompt.isReturned) draft = draft.replace(prompt.text, '').trimStart()
    }
    return draft
  }

  function follow(state: AttachedState) {
    // The tab may have had another user, so the storage is used only once the bridge has said who this is.
    const isUserKnown = state.owner !== undefined || (state.status !== 'loading' && state.status !== 'closed')
    if (!isUserKnown) return update({ state })
    if (storageKey && state.owner !== owner) {
      storageKey = undefined // the draft stays saved for its user
      prompts = []
      update({ draft: '' })
    }
    owner = state.owner
    if (!storageKey) moveTo(sessionId ?? '')
    if (state.sessionId) moveTo(state.sessionId)
    update({ state })
  }

  /** Saves under a new key from now on, and adds the text that was saved under it. */
  function moveTo(conversation: string) {
    const previous = storageKey
    storageKey = `chat ${owner ?? ''} ${conversation}`
    if (storageKey === previous) return
    try {
      if (previous) sessionStorage.removeItem(previous)
      const saved = JSON.parse(sessionStorage.getItem(storageKey) ?? '{ "draft": "", "prompts": [] }')
      prompts = [...saved.prompts, ...prompts]
      update({ draft: joined(saved.draft, chat.draft) })
    } catch {
      // The browser blocks the storage.
    }
  }

  function save() {
    if (!storageKey) return
    const draft = joined(...chat.waiting, chat.draft)
    const returned = prompts.map((prompt) => ({ ...prompt, isReturned: true }))
    try {
      sessionStorage.removeItem(storageKey)
      if (draft) sessionStorage.setItem(storageKey, JSON.stringify({ draft, prompts: returned }))
    } catch {
      // A full or blocked storage must not keep the user from sending.
    }
  }

  async function askPermission({
    params,
    signal,
  }: {
    params: RequestPermissionRequest
    signal: AbortSignal
  }) {
    const outcome = await new Promise<RequestPermissionOutcome>((resolve) => {
      signal.addEventListener('abort', () => resolve({ outcome: 'cancelled' }))
      if (signal.aborted) return resolve({ outcome: 'cancelled' })
      const choose = (optionId: string) => resolve({ outcome: 'selected', optionId })
      update({ dialogs: [...chat.dialogs, { ...params, choose }] })
    })
    update({ dialogs: chat.dialogs.filter(({ options }) => options !== params.options) })
    return { outcome }
  }

  function connect() {
    // Agents store no empty conversation, so there is none to return to.
    if (chat.entries.length > 0) sessionId = chat.state?.sessionId ?? null
    const app = client()
      .onRequest('session/request_permission', askPermission)
      .onNotification('_resumable_bus/answer_ignored', Object, () =>
        update({ problem: 'Your answer was not confirmed.' }),
      )
      .onNotification('session/update', ({ params }) =>
        update({ entries: fold(chat.entries, params.update, chat.state?.status === 'loading') }),
      )
    let resets = 0
    session = attachSession(app, createAcpWebSocketStream(url), {
      name: 'page',
      cwd,
      sessionId,
      // After a reconnect, the conversation stays visible until its history arrives.
      onReset: () => resets++ > 0 && update({ entries: [] }),
      onChange: follow,
    })
  }

  async function send() {
    if (!session || !chat.canSend) return
    const used = session
    const prompt: Prompt = { text: chat.draft.trim() }
    prompts = [...prompts.filter(({ isReturned }) => !isReturned), prompt]
    update({ draft: '', problem: '' })
    const error = await used.prompt(prompt.text).then(
      () => undefined,
      (thrown: Error) => thrown,
    )
    const { status, error: shown } = used.state
    prompt.isReturned = error !== undefined && status === 'closed' && prompts.includes(prompt)
    if (!prompt.isReturned) prompts = prompts.filter((other) => other !== prompt)
    // After a close, a turn that has started continues.
    if (!error || (status === 'closed' && !prompt.isReturned)) return update({})
    const isShown = status === 'closed' || shown
    update({ draft: joined(prompt.text, chat.draft), problem: isShown ? '' : error.message })
  }

  return {
    getSnapshot: () => chat,
    subscribe(listener: () => void) {
      if (listeners.add(listener).size === 1) connect()
      return () => {
        if (listeners.delete(listener) && listeners.size === 0) session?.close()
      }
    },
    setDraft: (draft: string) => update({ draft }),
    send,
    stop: () => session?.stop(),
    /** Continues after the status `failed`, `moved`, `gone` or `closed`. */
    open: () => (session?.state.status === 'closed' ? connect() : void session?.open()),
    /** Call this at logout. It disconnects, and deletes the draft. */
    logOut() {
      prompts = []
      session?.close()
      update({ entries: [], draft: '' })
    },
  }
}

const joined = (...texts: string[]) => texts.filter(Boolean).join(' ')

function fold(entries: Entry[], update: SessionUpdate, isHistory: boolean): Entry[] {
  const { sessionUpdate: kind } = update
  if (kind === 'tool_call' || kind === 'tool_call_update') {
    const at = entries.map(({ id }) => id).lastIndexOf(update.toolCallId)
    // An agent may use the ID again in a later turn.
    const isNew = kind === 'tool_call' && entries.slice(at).some(({ role }) => role === 'user')
    const known = isNew ? undefined : entries[at]
    const text = update.title ?? known?.text ?? 'Tool'
    const status = update.status ?? known?.status ?? 'pending'
    const call: Entry = { role: 'tool', id: update.toolCallId, text, status }
    return known ? entries.map((entry) => (entry === known ? call : entry)) : [...entries, call]
  }
  if (kind !== 'user_message_chunk' && kind !== 'agent_message_chunk') return entries
  const text = update.content.type === 'text' ? update.content.text : `[${update.content.type}]`
  // In a history, only the next prompt shows that a turn is over.
  if (kind === 'user_message_chunk')
    return [...(isHistory ? endCalls(entries) : entries), { role: 'user', text }]
  const last = entries.at(-1)
  if (last?.role !== 'agent') return [...entries, { role: 'agent', text }]
  return [...entries.slice(0, -1), { role: 'agent', text: last.text + text }]
}

/** An agent need not update the calls of a turn that was stopped. */
function endCalls(entries: Entry[]): Entry[] {
  const isOpen = ({ status }: Entry) => status === 'pending' || status === 'in_progress'
  if (!entries.some(isOpen)) return entries
  return entries.map((entry) => (isOpen(entry) ? { ...entry, status: 'unfinished' } : entry))
}
