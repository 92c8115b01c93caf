/** Shows the turns of a session: what the agent says, does and asks, and where the connection was cut. */
import { element, printable } from './text.js'

/** The transcript scrolls along while its end is at most this many pixels away. */
const NEAR_END = 60

export function createTranscript(root) {
  /** The paragraph that the next words continue, if they are of the same kind: `{ kind, block, words, isReplayed }`. */
  let paragraph
  const tools = new Map()
  /** Withdraw the questions that the user has not answered. */
  const openQuestions = new Set()
  let isFollowing = true

  root.addEventListener('scroll', () => {
    isFollowing = root.scrollHeight - root.scrollTop - root.clientHeight < NEAR_END
  })

  const follow = () => {
    if (isFollowing) root.scrollTop = root.scrollHeight
  }

  const add = (item) => {
    root.append(item)
    follow()
    return item
  }

  const addCard = (kind, isReplayed) => {
    paragraph = undefined
    const card = createCard(kind)
    if (isReplayed) card.root.classList.add('replayed')
    add(card.root)
    return card
  }

  const addWords = (kind, text, isReplayed) => {
    if (paragraph?.kind !== kind) paragraph = { kind, block: add(element('p', kind)) }
    if (paragraph.words === undefined || paragraph.isReplayed !== isReplayed) {
      paragraph.isReplayed = isReplayed
      paragraph.words = element('span', `words ${isReplayed ? 'replayed' : 'live'}`)
      paragraph.block.append(paragraph.words)
    }
    paragraph.words.append(printable(text))
    follow()
  }

  /** A mark within the paragraph, or between two items if there is none. */
  const addMark = (name, tone, text) => {
    const mark = element('span', `here ${tone}`, text)
    mark.dataset.mark = name
    if (paragraph === undefined) add(mark)
    else {
      paragraph.block.append(mark)
      paragraph.words = undefined
      follow()
    }
  }

  const showTool = ({ toolCallId, title, status, content }, isReplayed) => {
    let card = tools.get(toolCallId)
    if (card === undefined) {
      card = addCard('tool', isReplayed)
      tools.set(toolCallId, card)
    } else if (isReplayed) card.root.classList.add('replayed')
    if (title) card.title.textContent = printable(title)
    if (status) {
      card.root.dataset.status = status
      card.note.textContent = status.replaceAll('_', ' ')
    }
    if (content) {
      card.body.replaceChildren(...content.map((one) => element('pre', '', printable(textOf(one)))))
    }
    follow()
  }

  const showPlan = ({ entries = [] }) => {
    const card = addCard('plan', false)
    card.title.textContent = 'Plan'
    const lines = entries.map(({ content, status }) => `${content} (${status})`)
    card.body.append(element('pre', '', printable(lines.join('\n'))))
  }

  return {
    addPrompt(text) {
      paragraph = undefined
      isFollowing = true
      add(element('p', 'asked', text))
    },

    /** Shows a `session/update`. */
    addUpdate(update, isReplayed) {
      const kind = update.sessionUpdate
      if (kind === 'agent_message_chunk') addWords('answer', textOf(update), isReplayed)
      else if (kind === 'agent_thought_chunk') addWords('thought', textOf(update), isReplayed)
      else if (kind === 'tool_call' || kind === 'tool_call_update') showTool(update, isReplayed)
      else if (kind === 'plan') showPlan(update)
    },

    /** Asks the user, and resolves with the outcome. `signal` withdraws the question. */
    askPermission({ toolCall, options }, signal, isReplayed) {
      const card = addCard('permission', isReplayed)
      card.title.textContent = `Allow this action? ${printable(toolCall?.title ?? '')}`
      card.note.textContent = 'awaiting permission'
      const choices = element('div', 'choices')
      card.body.append(choices)
      follow()
      return new Promise((resolve) => {
        const settle = (outcome, note) => {
          openQuestions.delete(withdraw)
          choices.remove()
          card.root.dataset.status = note
          card.note.textContent = note
          resolve({ outcome })
        }
        const withdraw = () => settle({ outcome: 'cancelled' }, 'withdrawn')
        openQuestions.add(withdraw)
        signal.addEventListener('abort', withdraw)
        for (const { optionId, name } of options) {
          const button = element('button', '', name)
          button.type = 'button'
          button.addEventListener('click', () =>
            settle({ outcome: 'selected', optionId }, `you chose: ${name}`),
          )
          choices.append(button)
        }
      })
    },

    /** The turn was stopped, or the agent has ended. */
    withdrawQuestions() {
      for (const withdraw of openQuestions) withdraw()
    },

    markCut: () => addMark('cut', 'warning', 'disconnected here'),
    markReplay: () => addMark('replay', 'replay', 'reconnected, replayed:'),
    markLive: (count) => addMark('live', 'gate', `live again, ${count} replayed`),

    /** The line below a turn. */
    addResult(text, isComplete) {
      paragraph = undefined
      const line = add(element('p', 'result', text))
      line.dataset.complete = isComplete
    },

    /** @param {{ name: string, act: () => void }} [action] What the user can do about it. */
    addError(title, text, action) {
      paragraph = undefined
      const mark = element('div', 'mark error')
      mark.dataset.mark = 'fault'
      const body = element('div', 'mark-text')
      body.append(element('b', '', title), ' ', element('span', '', printable(text)))
      mark.append(body)
      if (action) {
        const button = element('button', '', action.name)
        button.type = 'button'
        button.addEventListener('click', () => {
          button.remove()
          action.act()
        })
        mark.append(button)
      }
      add(mark)
    },
  }
}

function createCard(kind) {
  const root = element('div', `card ${kind}`)
  const head = element('div', 'card-head')
  const title = element('b')
  const note = element('span')
  const body = element('div')
  head.append(title, note)
  root.append(head, body)
  return { root, title, note, body }
}

/** The text of a content block, or its type if it has none. */
function textOf({ type, content, path }) {
  if (type === 'diff') return `changes ${path}`
  if (content?.type === 'text') return content.text
  return `[${content?.type ?? type}]`
}
