// Manual: docs/integrations/nextjs.md
import { after } from 'next/server'
import { createChat } from './create-chat'

declare global {
  var appChat: ReturnType<typeof createChat> | undefined
}
globalThis.appChat ??= createChat({ waitUntil: after })
export const chat = globalThis.appChat
