/** What the AI SDK gives to `onEnd`, where a server saves its answers, while no client needs to be there. */

import {
  convertToModelMessages,
  createUIMessageStreamResponse,
  streamText,
  toUIMessageStream,
  type UIMessage,
} from 'ai'
import { convertArrayToReadableStream, MockLanguageModelV4 } from 'ai/test'
import { expect, test } from 'vitest'
import { resumable } from '../../../src/integrations/fetch/index.ts'

const USAGE = {
  inputTokens: { total: 0, noCache: 0, cacheRead: 0, cacheWrite: 0 },
  outputTokens: { total: 0, text: 0, reasoning: 0 },
}
const QUESTION: UIMessage = { id: 'q', role: 'user', parts: [{ type: 'text', text: 'hello' }] }

/** A chat whose model writes these words, and then goes on or waits for ever. */
function chat(words: string[], ends: boolean) {
  const parts = [
    { type: 'text-start' as const, id: 't' },
    ...words.map((delta) => ({ type: 'text-delta' as const, id: 't', delta })),
  ]
  const last = [
    { type: 'text-end' as const, id: 't' },
    { type: 'finish' as const, finishReason: { unified: 'stop' as const, raw: 'stop' }, usage: USAGE },
  ]
  const endless = new ReadableStream({
    start(controller) {
      for (const part of parts) controller.enqueue(part)
    },
  })
  const model = new MockLanguageModelV4({
    doStream: async () => ({ stream: ends ? convertArrayToReadableStream([...parts, ...last]) : endless }),
  })
  let save = (_: { text: string | undefined; isStopped: boolean }) => {}
  const saved = new Promise<{ text: string | undefined; isStopped: boolean }>((resolve) => {
    save = resolve
  })
  const answer = resumable(
    async (request) => {
      const result = streamText({
        model,
        messages: await convertToModelMessages([QUESTION]),
        abortSignal: request.signal,
      })
      const stream = toUIMessageStream({
        stream: result.stream,
        originalMessages: [QUESTION],
        onEnd: ({ messages }) => {
          const part = messages.at(-1)?.parts.find(({ type }) => type === 'text')
          save({ text: (part as { text: string } | undefined)?.text, isStopped: request.signal.aborted })
        },
      })
      return createUIMessageStreamResponse({ stream })
    },
    { ownerOf: () => 'ann', nameOf: () => 'chat' },
  )
  const ask = () =>
    answer(new Request('http://host/', { method: 'POST', headers: { 'idempotency-key': 'k' }, body: '{}' }))
  return { answer, ask, saved }
}

test('is the whole text, though the user has left', async () => {
  const { ask, saved } = chat(['all ', 'of ', 'it'], true)
  await ask()
  expect(await saved).toEqual({ text: 'all of it', isStopped: false })
})

test('is what was written, where the answer was stopped', async () => {
  const { answer, ask, saved } = chat(['half'], false)
  const reader = (await ask()).body?.getReader()
  for (let text = ''; !text.includes('half');) text += new TextDecoder().decode((await reader?.read())?.value)
  await answer.stop(new Request('http://host/'), 'chat')
  expect(await saved).toEqual({ text: 'half', isStopped: true })
})
