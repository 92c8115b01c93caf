// src/lib/server/chat.ts in SvelteKit, server/utils/chat.ts in Nuxt
import { EventBus } from 'resumable-bus'

export type Message = { id: number; text: string }
export type Events = { said: Message }

function createChat() {
  const bus = new EventBus<Events>()
  // Otherwise, an open stream delays the shutdown by 30 seconds.
  process.once('SIGTERM', () => bus.close())
  return { bus, messages: [] as Message[] } // the array stands for your database
}

declare global {
  var appChat: ReturnType<typeof createChat> | undefined
}
globalThis.appChat ??= createChat()
export const chat = globalThis.appChat

export function say(text: string) {
  const message = { id: chat.messages.length + 1, text }
  chat.messages.push(message)
  chat.bus.publish({ type: 'said', data: message })
}
