// src/lib/server/chat.ts in SvelteKit, server/utils/chat.ts in Nuxt
// Manual: docs/integrations/sveltekit-and-nuxt.md
import { EventBus } from 'resumable-bus'

export type Message = { id: number; text: string }
export type Events = { said: Message }

async function createChat() {
  const bus = new EventBus<Events>() // or await a PostgreSQL or Redis bus
  // An open stream would delay the shutdown by 30 seconds. In development, a SIGINT handler would keep Ctrl+C from stopping the server.
  const stop = new AbortController()
  if (process.env.NODE_ENV !== 'development') process.once('SIGINT', () => stop.abort())
  process.once('SIGTERM', () => stop.abort())
  async function close() {
    await bus.close() // then close your database pool
  }
  process.once('sveltekit:shutdown', close) // after the last request; Nuxt uses a plugin instead
  return { bus, close, signal: stop.signal, messages: [] as Message[] } // the array stands for your database
}

declare global {
  var appChat: ReturnType<typeof createChat> | undefined
}
globalThis.appChat ??= createChat()
export const chat = await globalThis.appChat

export function say(text: string) {
  const message = { id: chat.messages.length + 1, text }
  chat.messages.push(message)
  chat.bus.publish({ type: 'said', data: message })
}
