// create-chat.ts
// Manual: docs/integrations/ai-sdk.md
import {
  convertToModelMessages,
  createUIMessageStreamResponse,
  generateId,
  safeValidateUIMessages,
  streamText,
  toUIMessageStream,
  type UIMessage,
} from 'ai'
import { type ResumableOptions, resumable } from 'resumable-bus/fetch'

// Replace these with your session lookup and database.
export const userOf = (cookie?: string | null) => cookie ?? undefined
export const chats = new Map<string, UIMessage[]>()
function save(name: string, messages: UIMessage[]) {
  chats.set(name, messages)
  if (chats.size > 100) chats.delete(chats.keys().next().value as string)
}

export const ownerOf = (request: Request) => userOf(request.headers.get('cookie'))
export const runName = (user: string | undefined, chatId: string) => JSON.stringify([user, chatId])

async function respond(request: Request) {
  const body = await request.json().catch(() => null)
  const parsed = await safeValidateUIMessages({ messages: body?.messages })
  if (!parsed.success || typeof body.id !== 'string') return new Response(null, { status: 400 })
  const name = runName(ownerOf(request), body.id)
  save(name, parsed.data)
  const messages = await convertToModelMessages(parsed.data)
  const result = streamText({ model: 'openai/gpt-5', messages, abortSignal: request.signal })
  const stream = toUIMessageStream({
    stream: result.stream,
    originalMessages: parsed.data,
    generateMessageId: generateId,
    onEnd: ({ messages }) => save(name, messages),
  })
  return createUIMessageStreamResponse({ stream })
}

export const createChat = (options?: ResumableOptions) =>
  resumable(respond, {
    ownerOf,
    nameOf: async (request) => runName(ownerOf(request), (await request.json()).id),
    ...options,
  })
