import {
  convertToModelMessages,
  createUIMessageStreamResponse,
  generateId,
  safeValidateUIMessages,
  streamText,
  toUIMessageStream,
} from 'ai'
import type { EventBus } from 'resumable-bus'
import type { Events } from './activity'
import { saveMessages } from './database'
import { createModel } from './model'

/** An ordinary AI SDK handler. `resumable` calls it once per message. */
export async function respond(request: Request, user: string, bus: EventBus<Events>): Promise<Response> {
  const body = await request.json().catch(() => undefined)
  const parsed = await safeValidateUIMessages({ messages: body?.messages })
  if (!parsed.success || typeof body.id !== 'string') return new Response('Invalid chat.', { status: 400 })

  saveMessages(user, body.id, parsed.data)
  bus.publish({ type: 'called' })
  const result = streamText({
    model: createModel(),
    messages: await convertToModelMessages(parsed.data),
    abortSignal: request.signal,
    onChunk({ chunk }) {
      if (chunk.type === 'text-delta') bus.publish({ type: 'word' })
    },
  })
  const stream = toUIMessageStream({
    stream: result.stream,
    originalMessages: parsed.data,
    generateMessageId: generateId,
    onEnd({ messages }) {
      saveMessages(user, body.id, messages)
      bus.publish({ type: request.signal.aborted ? 'stopped' : 'completed' })
    },
  })
  return createUIMessageStreamResponse({ stream })
}
