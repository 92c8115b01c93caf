/** Records the agent's text before the bridge gets it, so that a page can check what it shows. A real server needs none of this. */

const textOf = (block) => (block?.type === 'text' ? block.text : '')

export class Recorder {
  /** For each session, its messages in order: `{ messageId, text }`. */
  #sessions = new Map()

  /** Starts a new record, and returns the agent's streams. */
  record({ readable, writable }) {
    this.#sessions.clear()
    const tap = new TransformStream({
      transform: (message, controller) => {
        if (message.method === 'session/update' && message.params?.update) this.#add(message.params)
        controller.enqueue(message)
      },
    })
    return { readable: readable.pipeThrough(tap), writable }
  }

  textOf(sessionId) {
    return (this.#sessions.get(sessionId) ?? []).map(({ text }) => text).join('')
  }

  #add({ sessionId, update: { sessionUpdate, messageId, content } }) {
    const isChunk = sessionUpdate === 'agent_message_chunk'
    if (!isChunk && sessionUpdate !== 'agent_message') return
    const messages = this.#sessions.get(sessionId) ?? []
    this.#sessions.set(sessionId, messages)
    let message = messageId ? messages.findLast((one) => one.messageId === messageId) : messages.at(-1)
    if (message === undefined) {
      message = { messageId, text: '' }
      messages.push(message)
    }
    if (isChunk) message.text += textOf(content)
    else if (content !== undefined) message.text = (content ?? []).map(textOf).join('')
  }
}
