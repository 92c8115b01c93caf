// Manual: docs/guides/acp.md
// All of the page's DOM, for both protocol versions. Whatever the agent sends is inserted as text, never as HTML.

export type Role = 'user' | 'agent'
export type Turn = { state: string; stopReason?: string | null; error?: { message: string } | null }
export type ToolCall = {
  toolCallId?: string | null
  title?: string | null
  status?: string | null
  rawInput?: unknown
  locations?: { path: string }[] | null
  content?: object[] | null
}
type Choice = { value: string; name: string }
type Outcome = { outcome: 'selected'; optionId: string } | { outcome: 'cancelled' }

function add<Tag extends keyof HTMLElementTagNameMap>(
  parent: Node,
  tag: Tag,
  properties: Partial<HTMLElementTagNameMap[Tag]> = {},
) {
  const element = parent.appendChild(document.createElement(tag))
  Object.assign(element, properties)
  return element
}

const main = document.createElement('main')
document.body.prepend(main) // before the form, so that Tab and Enter in the prompt cannot reach a dialog
const conversation = add(add(main, 'div', { className: 'scroller' }), 'div')
const log = add(conversation, 'div', { role: 'log' })
const dialogs = add(conversation, 'div', { ariaLive: 'polite' })
const status = add(main, 'div', { role: 'status' })
const notices = {
  history: add(status, 'p'),
  turn: add(status, 'p'),
  mode: add(status, 'p'),
  session: add(status, 'p'),
  connection: add(status, 'p'),
}
const toolbar = add(main, 'div')
const picker = add(toolbar, 'select', { ariaLabel: 'Mode', hidden: true })
const stop = add(toolbar, 'button', { textContent: 'Stop', disabled: true })
const entries = new Map<string, HTMLElement>()
const openDialogs = new Set<() => void>()
let mode = ''

/** Replaces the notice of this kind. Without a text, removes it. */
export function notify(kind: keyof typeof notices, text = '', button?: string, onclick = () => {}) {
  notices[kind].replaceChildren(text)
  if (button) add(notices[kind], 'button', { textContent: button, onclick })
}

export function clear() {
  entries.clear()
  log.replaceChildren()
}

function entryOf(className: Role | 'tool', id?: string | null) {
  const known = entries.get(`${className} ${id ?? ''}`)
  // Without an ID, a chunk continues only the last message.
  const entry = known && (id || known === log.lastChild) ? known : add(log, 'p', { className })
  entries.set(`${className} ${id ?? ''}`, entry)
  return entry
}

export const appendText = (role: Role, id: string | null | undefined, text: string) =>
  entryOf(role, id).append(text)
export const setText = (role: Role, id: string, text: string) => entryOf(role, id).replaceChildren(text)

export function showToolCall({ toolCallId, title, status }: ToolCall) {
  entryOf('tool', toolCallId).textContent = `${title ?? 'Tool'} (${status?.replace('_', ' ') ?? 'pending'})`
}

export const isRunning = () => !stop.disabled

/** How a turn ended stays visible until the next one starts. */
export function showTurn({ state, stopReason, error }: Turn) {
  if (state !== 'idle') notify('turn', 'Working…')
  else if (error) notify('turn', `The last turn failed: ${error.message}`)
  else if (stopReason)
    notify('turn', stopReason === 'end_turn' ? 'Done.' : `The last turn ended: ${stopReason}.`)
  else if (isRunning()) notify('turn', 'The last turn may have been interrupted.')
  stop.disabled = state === 'idle'
}

/** Stop also cancels the open permission requests, as ACP requires. */
export function onStop(cancel: () => void) {
  stop.onclick = () => {
    cancel()
    for (const dismiss of openDialogs) dismiss()
  }
}

export function showMode(current: string) {
  picker.value = mode = current
}

/** `set` must call `showMode` when the agent has confirmed the change. */
export function offerModes(
  current: string,
  modes: (Choice | { options: Choice[] })[],
  set: (mode: string) => Promise<void>,
) {
  const choices = modes.flatMap((entry) => ('options' in entry ? entry.options : entry))
  picker.replaceChildren(...choices.map(({ name, value }) => new Option(name, value)))
  picker.hidden = false
  showMode(current)
  picker.onchange = () => {
    notify('mode')
    set(picker.value).catch((error) => {
      showMode(mode)
      notify('mode', `The mode was not changed: ${error.message}`)
    })
  }
}

/** The files of a call, and its whole input, so that the user sees everything that they allow. */
function describe({ rawInput, locations, content }: ToolCall) {
  const textOf = (value: unknown) => (typeof value === 'string' ? value : JSON.stringify(value, null, 2))
  const input = Object.entries(typeof rawInput === 'string' ? { input: rawInput } : (rawInput ?? {}))
  const fields = input.length > 0 ? input : (content ?? []).flatMap(Object.entries)
  const lines = fields.map(([name, value]) => `${name}: ${textOf(value)}`).join('\n')
  const paths = (locations ?? []).map(({ path }) => path).filter((path) => !lines.includes(path))
  return [...paths, lines].join('\n')
}

/** When a dialog comes or goes, another one may move under the pointer. */
const pauseClicks = () => dialogs.animate({ pointerEvents: ['none', 'none'], opacity: [0.4, 1] }, 500)

/** The dialog does not take the focus, so typing cannot choose an option. It disappears when `signal` aborts. */
export function askPermission(
  call: ToolCall,
  options: { optionId: string; name: string }[],
  signal: AbortSignal,
) {
  return new Promise<Outcome>((resolve) => {
    const dialog = add(dialogs, 'section', { role: 'dialog', ariaLabel: 'Permission request' })
    const cancel = () => close({ outcome: 'cancelled' })
    function close(outcome: Outcome) {
      dialog.remove()
      pauseClicks()
      openDialogs.delete(cancel)
      resolve(outcome)
    }
    add(dialog, 'strong', { textContent: call.title ?? 'Allow this?' })
    add(dialog, 'pre', { textContent: describe(call) })
    for (const { optionId, name } of options) {
      // The second click of a double click would land on the next dialog.
      add(dialog, 'button', { textContent: name }).onclick = ({ detail }) =>
        detail > 1 || close({ outcome: 'selected', optionId })
    }
    pauseClicks()
    openDialogs.add(cancel)
    signal.addEventListener('abort', cancel)
    if (signal.aborted) cancel()
  })
}
