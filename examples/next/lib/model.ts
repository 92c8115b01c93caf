/** A model that needs no API key. Any provider of the AI SDK can replace it. */
import { MockLanguageModelV4 } from 'ai/test'
import { pace } from './pace'
import reply from './reply.json'

const usage = {
  inputTokens: { total: 0, noCache: 0, cacheRead: 0, cacheWrite: 0 },
  outputTokens: { total: 0, text: 0, reasoning: 0 },
}

export const createModel = () =>
  new MockLanguageModelV4({
    doStream: async ({ abortSignal }) => ({
      stream: new ReadableStream({
        async start(controller) {
          controller.enqueue({ type: 'text-start', id: 'text' })
          for (const delta of reply.split(/(?= )/)) {
            await pace(abortSignal)
            controller.enqueue({ type: 'text-delta', id: 'text', delta })
          }
          controller.enqueue({ type: 'text-end', id: 'text' })
          controller.enqueue({ type: 'finish', finishReason: { unified: 'stop', raw: 'stop' }, usage })
          controller.close()
        },
      }),
    }),
  })
