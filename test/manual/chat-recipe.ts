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

/**
 * The model responds to `Q1` with `A1.`. It pauses before the period for `Q1 slow`, asks to call its tool for `Q1 pay`, and fails for `Q1 huge`.
 * The tool of `Q1 pay slowly` pauses too. `release` ends all pauses.
 */
export function chatServer() {
  const paused: (() => void)[] = []
  const pause = (signal?: AbortSignal) =>
    new Promise<void>((resolve) => {
      paused.push(resolve)
      signal?.addEventListener('abort', () => resolve())
    })
  const payments: string[] = []
  let calls = 0

  async function* respond(question: string, signal?: AbortSignal) {
    const [name = '', mode, pace] = question.split(' ')
    yield { type: 'text-start', id: 't' }
    yield { type: 'text-delta', id: 't', delta: name.replace('Q', 'A') }
    if (mode === 'slow') await pause(signal)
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

  const { beginTurn } = evaluate<{
    beginTurn(...args: unknown[]): Promise<{ onEnd(end: object): Promise<void> }>
  }>(recipeFile('ai-sdk/saved-chat.ts'), { ai })
  let stored = '[]'
  const database = {
    async load() {
      const messages = JSON.parse(stored)
      await settle(1)
      return messages
    },
    async save(_: string, messages: ai.UIMessage[]) {
      await settle(1)
      stored = JSON.stringify(messages)
    },
  }
  const { createChat } = evaluate<{ createChat(): fetchModule.Resumable<[]> }>(
    recipeFile('ai-sdk/create-chat.ts'),
    {
      ai: { ...ai, streamText },
      'resumable-bus/fetch': fetchModule,
      './saved-chat.ts': { beginTurn: (name: string, body: object) => beginTurn(name, body, database) },
    },
  )
  const route = createChat()
  const saved = (): ai.UIMessage[] => JSON.parse(stored)

  function openTab() {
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
    beginTurn,
    database,
    savedText: () => saved().map(textOf).join(' | '),
    payments,
    paused,
    release: () => paused.splice(0).forEach((resume) => void resume()),
  }
}
