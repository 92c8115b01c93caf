/** A chat server with a scripted model, for pages in this process or in a browser. */

import * as ai from 'ai'
import { MockLanguageModelV4 } from 'ai/test'
import { beginTurn } from '../../../src/integrations/ai-sdk/index.ts'
import { resumable } from '../../../src/integrations/fetch/index.ts'

const usage = { inputTokens: {}, outputTokens: {} }

/** The model answers `Q1` with `A1.`, and `pay` with a call that needs approval. After `hold()`, it waits before the period. */
export function chatSite(options: object = {}) {
  const rows = new Map<string, string>()
  const signals: AbortSignal[] = []
  const prompts: unknown[] = []
  const payments: number[] = []
  let gate: Promise<void> | undefined
  let release = () => {}

  async function* write(question: string, signal: AbortSignal) {
    yield { type: 'text-start', id: 't' }
    yield { type: 'text-delta', id: 't', delta: question.replace('Q', 'A') }
    await Promise.race([gate, new Promise((resolve) => signal.addEventListener('abort', resolve))])
    signal.throwIfAborted()
    yield { type: 'text-delta', id: 't', delta: '.' }
    yield { type: 'text-end', id: 't' }
    if (question === 'pay')
      yield { type: 'tool-call', toolCallId: 'call', toolName: 'pay', input: '{"amount":5}' }
    yield { type: 'finish', finishReason: { unified: question === 'pay' ? 'tool-calls' : 'stop' }, usage }
  }
  const model = new MockLanguageModelV4({
    async doStream({ prompt, abortSignal }) {
      signals.push(abortSignal as AbortSignal)
      prompts.push(prompt)
      const [part] = prompt.at(-1)?.content ?? []
      const parts = write((part as { text?: string }).text ?? 'done', abortSignal as AbortSignal)
      return { stream: (ReadableStream as unknown as { from(parts: object): never }).from(parts) }
    },
  })
  const pay = ai.tool({
    inputSchema: ai.jsonSchema<{ amount: number }>({ type: 'object' }),
    needsApproval: true,
    execute: ({ amount }) => payments.push(amount),
  })

  const userOf = (request: Request) => request.headers.get('cookie')?.replace('user=', '') ?? 'ann'
  const saved = (name = 'ann'): ai.UIMessage[] => JSON.parse(rows.get(name) ?? '[]')
  async function respond(request: Request) {
    const [user, tools] = [userOf(request), { pay }]
    const update = (change: (saved: ai.UIMessage[]) => ai.UIMessage[]) =>
      rows.set(user, JSON.stringify(change(saved(user))))
    const turn = await beginTurn(await request.json(), { user, tools, update, ...options })
    if (turn instanceof Response) return turn
    const { prompt, originalMessages, onEnd } = turn
    const { stream } = ai.streamText({ model, tools, prompt, abortSignal: request.signal, onError() {} })
    return ai.createUIMessageStreamResponse({
      stream: ai.toUIMessageStream({ stream, originalMessages, onEnd }),
    })
  }
  const runs = resumable(respond, { ownerOf: userOf, nameOf: userOf })

  return {
    rows,
    saved,
    signals,
    prompts,
    payments,
    /** Each user has one chat. */
    async handle(request: Request): Promise<Response> {
      if (request.method === 'POST') return runs(request)
      if (request.url.endsWith('/stream')) return runs.replay(request, userOf(request))
      return Response.json(saved(userOf(request)))
    },
    hold() {
      gate = new Promise((resolve) => {
        release = resolve
      })
    },
    release: () => release(),
    close: () => runs.drain(0),
  }
}

export const textOf = (messages: ai.UIMessage[]): string =>
  messages.map(({ parts }) => parts.map((part) => (part.type === 'text' ? part.text : '')).join('')).join(' ')
