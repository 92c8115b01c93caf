/**
 * Shows a session. Updates are folded by ID: a chunk appends to its message or tool call, and any other update patches it. A
 * field that is omitted stays as it is, and `null` clears it. All text is inserted as text, never as HTML.
 */
import { element, printable } from './text.js'

/** The transcript scrolls along while its end is at most this many pixels away. */
const NEAR_END = 60
const HISTORY_BATCH_MS = 1000
/** The class of each kind of message. */
const MESSAGES = new Map([
  ['user_message', 'user'],
  ['agent_thought', 'thought'],
  ['agent_message', 'response'],
])

/** @param {() => boolean} [isReplayed] Whether to highlight what arrives now. */
export function createTranscript(root, isReplayed = () => false) {
  /** Messages, tool calls and plans, by kind and ID. */
  const items = new Map()
  /** The last item, if it is a message. A version 1 chunk without an ID continues it. */
  let lastMessage
  /** The cards of the pending permission requests. */
  const permissions = new Set()
  /** The cards of the requests that the user has answered, by ID. */
  const answered = new Map()
  /** The cards of the calls that are pending or in progress. */
  const openCalls = new Set()
  /** The prompt that the conversation does not show yet. */
  let waiting
  let isFollowing = true
  /** Runs while a history arrives. */
  let revealTimer
  let notice

  // Only scrolling up stops it: the end may have moved away since the last frame.
  let lastTop = 0
  root.addEventListener('scroll', () => {
    const isNearEnd = root.scrollHeight - root.scrollTop - root.clientHeight < NEAR_END
    if (isNearEnd || root.scrollTop < lastTop) isFollowing = isNearEnd
    lastTop = root.scrollTop
  })

  /** Once per frame, since a history has many updates and each scroll forces a layout. */
  let frame
  const follow = () => {
    cancelAnimationFrame(frame)
    frame = requestAnimationFrame(() => {
      if (isFollowing) root.scrollTop = root.scrollHeight
      lastTop = root.scrollTop
    })
  }

  /** Pending permission requests and a waiting prompt stay at the end. */
  const insert = (node) => {
    root.insertBefore(node, permissions.values().next().value ?? waiting?.root ?? null)
    follow()
  }

  const add = (item) => {
    lastMessage = undefined
    insert(item.root)
    return item
  }

  const itemOf = (key, create) => {
    if (!items.has(key)) {
      items.set(key, create())
      items.get(key).root.hidden = revealTimer !== undefined
    }
    return items.get(key)
  }

  const messageOf = (kind, id) => {
    const create = () => {
      lastMessage = add({ kind, root: element('p', kind), text: '' })
      if (kind === 'user') {
        isFollowing = true
        if (revealTimer) abandonCalls()
      }
      return lastMessage
    }
    if (id) return itemOf(`${kind} ${id}`, create)
    return lastMessage?.kind === kind ? lastMessage : itemOf(Symbol(), create)
  }

  const appendBlock = (message, block) => {
    const className = `words ${isReplayed() ? 'replayed' : 'live'}`
    if (message.root.lastChild?.className !== className) message.root.append(element('span', className))
    message.root.lastChild.append(printable(textOf(block)))
    if (block?.type === 'text') message.text += block.text
  }

  const updateMessage = (kind, isChunk, { messageId, content }) => {
    const message = messageOf(kind, messageId)
    if (isChunk) appendBlock(message, content)
    else if (content !== undefined) {
      message.root.replaceChildren()
      message.text = ''
      for (const block of content ?? []) appendBlock(message, block)
    }
    if (kind === 'user' && waiting && countPrompts(waiting.text) > waiting.earlier) waiting.end()
  }

  const countPrompts = (text) =>
    [...items.values()].filter((item) => item.kind === 'user' && item.text === text).length

  /** An agent need not update the calls of a turn that was stopped. In a history, only the next prompt shows that the turn is over. */
  const abandonCalls = () => {
    for (const card of openCalls) card.setStatus('unfinished')
    openCalls.clear()
  }

  const updateTool = (isChunk, { toolCallId, title, status, content }) => {
    const card = itemOf(`tool ${toolCallId}`, () => add(createCard('tool')))
    const render = (part) => element('pre', '', printable(toolTextOf(part)))
    if (isReplayed()) card.root.classList.add('replayed')
    if (title !== undefined) card.title.textContent = printable(title ?? '')
    if (status !== undefined) card.setStatus(status ?? 'pending')
    if (['pending', 'in_progress', undefined].includes(card.root.dataset.status)) openCalls.add(card)
    else openCalls.delete(card)
    if (isChunk) card.body.append(render(content))
    else if (content !== undefined) card.body.replaceChildren(...(content ?? []).map(render))
  }

  const updatePlan = ({ planId, entries = [], content }) => {
    const card = itemOf(`plan ${planId}`, () => add(createCard('plan')))
    const text = content ?? entries.map((entry) => `${entry.content} (${entry.status})`).join('\n')
    card.title.textContent = 'Plan'
    card.body.replaceChildren(element('pre', '', printable(text)))
  }

  const removePlan = ({ planId }) => {
    items.get(`plan ${planId}`)?.root.remove()
    items.delete(`plan ${planId}`)
  }

  const reveal = () => {
    for (const item of items.values()) item.root.hidden = false
    follow()
  }

  return {
    abandonCalls,

    countPrompts,

    /**
     * Shows a prompt as waiting, until the conversation has it, `turn` settles or another prompt replaces it. Resolves then.
     * `earlier`: how often the conversation had this text when the prompt was sent.
     */
    showWaiting(text, turn, { earlier = countPrompts(text), note = 'Waiting…' } = {}) {
      waiting?.end()
      const bubble = element('p', 'waiting', printable(text))
      bubble.append(element('small', '', note))
      root.append(bubble)
      isFollowing = true
      follow()
      return new Promise((resolve) => {
        const end = () => {
          bubble.remove()
          if (waiting?.root === bubble) waiting = undefined
          resolve()
        }
        waiting = { root: bubble, text, earlier, end }
        turn?.then(end, end)
      })
    },

    /** Shows a history in batches while it arrives, or the browser would lay it out again every few messages. */
    showLoading(isLoading) {
      if (isLoading) revealTimer ??= setInterval(reveal, HISTORY_BATCH_MS)
      else if (revealTimer !== undefined) {
        clearInterval(revealTimer)
        revealTimer = undefined
        reveal()
      }
    },

    /** Replaces the last notice, and takes the arguments of `addError`. Without them, removes it. */
    showNotice(title, text, action) {
      const next = title === undefined ? undefined : createError(title, text, action)
      if (next?.textContent === notice?.textContent) return
      notice?.remove()
      notice = next
      if (notice) insert(notice)
    },

    /** The text of the agent's messages. */
    get text() {
      const responses = [...items.values()].filter(({ kind }) => kind === 'response')
      return responses.map(({ text }) => text).join('')
    },

    /** Keeps the notice, a waiting prompt, and pending permission requests, which the client delivers only once. */
    clear() {
      for (const each of [items, answered, openCalls]) each.clear()
      lastMessage = undefined
      root.replaceChildren(...(notice ? [notice] : []), ...permissions, ...(waiting ? [waiting.root] : []))
    },

    update(update) {
      const isChunk = update.sessionUpdate.endsWith('_chunk')
      const type = update.sessionUpdate.replace(/_chunk$/, '')
      if (MESSAGES.has(type)) updateMessage(MESSAGES.get(type), isChunk, update)
      else if (['tool_call', 'tool_call_update', 'tool_call_content'].includes(type))
        updateTool(isChunk, update)
      else if (type === 'plan') updatePlan(update)
      else if (type === 'plan_update') updatePlan(update.plan)
      else if (type === 'plan_removed') removePlan(update)
      follow()
    },

    /** Resolves with the user's choice. `signal` aborts at Stop, or if another tab responds. */
    askPermission(id, title, options, signal) {
      const card = createCard('permission')
      if (isReplayed()) card.root.classList.add('replayed')
      card.title.textContent = `Allow this action? ${printable(title)}`
      card.setStatus('awaiting permission')
      const choices = element('div', 'choices')
      card.body.append(choices)
      lastMessage = undefined
      root.insertBefore(card.root, waiting?.root ?? null)
      follow()
      return new Promise((resolve) => {
        const settle = (outcome, status) => {
          if (!permissions.delete(card.root)) return
          if (outcome.outcome === 'selected') answered.set(id, card)
          choices.remove()
          card.setStatus(status)
          resolve({ outcome })
        }
        permissions.add(card.root)
        signal.addEventListener('abort', () => settle({ outcome: 'cancelled' }, 'no longer needed'))
        for (const { optionId, name } of options) {
          choices.append(
            createButton(name, () => settle({ outcome: 'selected', optionId }, `you chose: ${name}`)),
          )
        }
      })
    },

    showIgnored({ requestId, mayHaveCounted }) {
      answered
        .get(requestId)
        ?.setStatus(mayHaveCounted ? 'your answer may not have counted' : 'your answer came too late')
    },

    /** A label within the last message, or between two items. */
    addMark(name, tone, text) {
      const mark = element('span', `here ${tone}`, text)
      mark.dataset.mark = name
      if (lastMessage && lastMessage.kind !== 'user') lastMessage.root.append(mark)
      else insert(mark)
      follow()
    },

    /** The line below a turn. */
    addResult(text, isComplete) {
      const line = element('p', 'result', text)
      line.dataset.complete = isComplete
      add({ root: line })
    },

    /** @param {{ name: string, act: () => void }} [action] What the user can do about it. */
    addError(title, text, action) {
      add({ root: createError(title, text, action) })
    },
  }
}

function createError(title, text, action) {
  const mark = element('div', 'mark error')
  const body = element('div', 'mark-text')
  body.append(element('b', '', title), ' ', element('span', '', printable(text)))
  mark.append(body)
  if (action) mark.append(createButton(action.name, action.act))
  return mark
}

function createCard(kind) {
  const root = element('div', `card ${kind}`)
  const head = element('div', 'card-head')
  const title = element('b')
  const note = element('span')
  const body = element('div')
  head.append(title, note)
  root.append(head, body)
  const setStatus = (status) => {
    root.dataset.status = status
    note.textContent = status.replaceAll('_', ' ')
  }
  return { root, title, body, setStatus }
}

function createButton(name, onClick) {
  const button = element('button', '', name)
  button.type = 'button'
  button.addEventListener('click', onClick)
  return button
}

/** The text of a content block, or its type if it has none. */
function textOf(block) {
  return block?.type === 'text' ? block.text : `[${block?.type}]`
}

function toolTextOf(part) {
  if (part.type === 'diff') return `changes ${(part.changes ?? [part]).map(({ path }) => path).join(', ')}`
  return textOf(part.content ?? part)
}
