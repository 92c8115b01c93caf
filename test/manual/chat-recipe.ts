/** The server of the AI SDK recipe with a scripted model and a slow database, and tabs that use the SDK's own `Chat`. */

import { Chat } from '@ai-sdk/react'
import * as ai from 'ai'
import { MockLanguageModelV4 } from 'ai/test'
import * as fetchModule from '../../src/integrations/fetch/index.ts'
import { evaluate, recipeFile } from '../support/manual/printed.ts'
import { settle } from '../support/until.ts'

const usage = { inputTokens: {}, outputTokens: {} }

export const textOf = ({ parts }: ai.UIMessage): string =>
  parts
    .map((part) =>
      ai.isToolUIPart(part) ? `[${part.output ?? part.state}]` : part.type === 'text' ? part.text : '',
    )
    .join('')

/** What a database has after `save`. */
export const SAVES = {
  'replaces the chat': (messages) => messages,
  'skips empty messages': (messages) => messages.filter((message) => textOf(message) !== ''),
  'drops step markers': (messages) =>
    messages.map((message) => ({
      ...message,
      parts: message.parts.filter(({ type }) => type !== 'step-start'),
    })),
  'only inserts': (messages, rows) => [
    ...rows,
    ...messages.filter(({ id }) => rows.every((row) => row.id !== id)),
  ],
} satisfies Record<string, (messages: ai.UIMessage[], rows: ai.UIMessage[]) => ai.UIMessage[]>

/**
 * The model responds to `Q1` with `A1.`. It pauses before the period for `Q1 slow` and before any text for `Q1 late`,
 * asks to call its tool for `Q1 pay`, and fails for `Q1 huge`.
 * The tool of `Q1 pay slowly` pauses too. `release` ends all pauses.
 * If such a slow or late question is asked again, the model responds with `A1'.` at once.
 */
export function chatServer({ save = 'replaces the chat' as keyof typeof SAVES, hasOwnIds = false } = {}) {
  const paused: (() => void)[] = []
  const pause = (signal?: AbortSignal) =>
    new Promise<void>((resolve) => {
      paused.push(resolve)
      signal?.addEventListener('abort', () => resolve())
    })
  const payments: string[] = []
  const questions: string[] = []
  let calls = 0
  let roles: string[] = []

  async function* respond(question: string, signal?: AbortSignal) {
    const [name = '', mode, pace] = question.split(' ')
    const repeats =
      mode === 'slow' || mode === 'late' ? questions.filter((asked) => asked === question).length : 0
    questions.push(question)
    yield { type: 'text-start', id: 't' }
    if (mode === 'late' && repeats === 0) await pause(signal)
    signal?.throwIfAborted()
    yield { type: 'text-delta', id: 't', delta: name.replace('Q', 'A') + "'".repeat(repeats) }
    if (mode === 'slow' && repeats === 0) await pause(signal)
    signal?.throwIfAborted()
    yield { type: 'text-delta', id: 't', delta: '.' }
    yield { type: 'text-end', id: 't' }
    if (mode === 'pay')
      yield {
        type: 'tool-call',
        toolCallId: `call${++calls}`,
        toolName: 'pay',
        input: JSON.stringify({ pace }),
      }
    yield { type: 'finish', finishReason: { unified: mode === 'pay' ? 'tool-calls' : 'stop' }, usage }
  }
  const model = new MockLanguageModelV4({
    async doStream({ prompt, abortSignal }) {
      if (JSON.stringify(prompt).includes('huge')) throw new Error('the prompt is too long')
      const last = prompt.at(-1)
      roles = prompt.map(({ role }) => role)
      const parts = respond(
        last?.role === 'user' ? (last.content.at(-1) as { text: string }).text : 'done',
        abortSignal,
      )
      const pull = async (out: ReadableStreamDefaultController) => {
        const { done, value } = await parts.next()
        return done ? out.close() : out.enqueue(value)
      }
      return { stream: new ReadableStream({ pull }) }
    },
  })
  const pay = ai.tool({
    inputSchema: ai.jsonSchema<{ pace?: string }>({ type: 'object' }),
    needsApproval: true,
    async execute({ pace }, { toolCallId }) {
      payments.push(toolCallId)
      if (pace) await pause()
      return 'paid'
    },
  })
  const streamText = (options: object) =>
    ai.streamText({ ...options, model, tools: { pay }, stopWhen: ai.isStepCount(3), onError() {} } as never)

  const toUIMessageStream = (options: Required<Parameters<typeof ai.toUIMessageStream>[0]>) =>
    ai.createUIMessageStream({
      originalMessages: options.originalMessages,
      onEnd: options.onEnd,
      execute({ writer }) {
        writer.write({ type: 'start', messageId: `own${++calls}` })
        writer.merge(ai.toUIMessageStream({ stream: options.stream, sendStart: false }))
      },
    })

  let stored = '[]'
  const saved = (): ai.UIMessage[] => JSON.parse(stored)
  const database = {
    /** Makes the next save after a response fail. */
    losesResponse: false,
    async load() {
      const messages = saved()
      await settle(1)
      return messages
    },
    async save(_: string, messages: ai.UIMessage[]) {
      await settle(1)
      if (database.losesResponse && textOf(messages.at(-1) as ai.UIMessage).endsWith('.')) {
        database.losesResponse = false
        throw new Error('the database is down')
      }
      stored = JSON.stringify(SAVES[save](messages, saved()))
    },
  }

  const locks = new Map()
  /** Processes share only the database and its locks. */
  function startProcess() {
    const { beginTurn } = evaluate<{ beginTurn(...args: unknown[]): unknown }>(
      recipeFile('ai-sdk/saved-chat.ts').replace(/^const locks = .*/m, "import { locks } from 'database'"),
      { ai, database: { locks } },
    )
    const { createChat } = evaluate<{ createChat(options: object): fetchModule.Resumable<[]> }>(
      recipeFile('ai-sdk/create-chat.ts'),
      {
        ai: { ...ai, streamText, ...(hasOwnIds && { toUIMessageStream }) },
        'resumable-bus/fetch': fetchModule,
        './saved-chat.ts': {
          beginTurn: (name: string, body: object) =>
            beginTurn(name, body, {
              load: database.load,
              save: (name: string, messages: ai.UIMessage[]) => database.save(name, messages),
            }),
        },
      },
    )
    return createChat({ onError() {} })
  }
  const firstProcess = startProcess()

  function openTab(route = firstProcess) {
    const chatFetch = fetchModule.resumingFetch({
      onAbort: 'detach',
      assumeResumable: true,
      fetch: (url, init) => route(new Request(url, init)),
    })
    const transport = new ai.DefaultChatTransport({
      api: 'http://localhost/api/chat',
      headers: { cookie: 'ada' },
      fetch: chatFetch,
    })
    const chat = new Chat({ id: 'chat', transport, messages: saved() })
    return {
      chat,
      stop: () => Promise.all([chatFetch.stop(), chat.stop()]),
      /** Approves the last message's request, if it has one. */
      async approve() {
        const part = chat.lastMessage?.parts
          .filter(ai.isToolUIPart)
          .find(({ state }) => state === 'approval-requested')
        if (!part?.approval) return
        await chat.addToolApprovalResponse({ id: part.approval.id, approved: true })
        await chat.sendMessage()
      },
    }
  }

  return {
    openTab,
    saved,
    startProcess,
    database,
    savedText: () => saved().map(textOf).join(' | '),
    promptRoles: () => roles.join(' '),
    payments,
    paused,
    release: () => paused.splice(0).forEach((resume) => void resume()),
  }
}
