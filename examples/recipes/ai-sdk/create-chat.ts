// create-chat.ts
// Manual: docs/integrations/ai-sdk.md
import { createUIMessageStreamResponse, generateId, streamText, toUIMessageStream, type UIMessage } from 'ai'
import { type ResumableOptions, resumable } from 'resumable-bus/fetch'
import { beginTurn } from './saved-chat.ts'

// Replace these with your session lookup and database. Each may be async.
export const userOf = (cookie?: string | null) => cookie ?? undefined
export const chats = new Map<string, UIMessage[]>()
export const load = async (name: string) => (await chats.get(name)) ?? []
async function save(name: string, messages: UIMessage[]) {
  chats.set(name, messages)
  if (chats.size > 100) chats.delete(chats.keys().next().value as string)
}

export const ownerOf = (request: Request) => userOf(request.headers.get('cookie'))
export const runName = (user: string | undefined, chatId: string) => JSON.stringify([user, chatId])

async function respond(request: Request) {
  const body = await request.json().catch(() => null)
  if (typeof body?.id !== 'string') return new Response(null, { status: 400 })
  const user = await ownerOf(request)
  if (!user) return new Response(null, { status: 401 })
  const turn = await beginTurn(runName(user, body.id), body, { load, save })
  if (turn instanceof Response) return turn
  const { prompt, originalMessages, onEnd } = turn
  const result = streamText({ model: 'openai/gpt-5', messages: prompt, abortSignal: request.signal })
  const stream = toUIMessageStream({
    stream: result.stream,
    originalMessages,
    generateMessageId: generateId,
    onEnd,
  })
  return createUIMessageStreamResponse({ stream })
}

export const createChat = (options?: ResumableOptions) =>
  resumable(respond, {
    ownerOf,
    nameOf: async (request) => runName(await ownerOf(request), (await request.json()).id),
    ...options,
  })
