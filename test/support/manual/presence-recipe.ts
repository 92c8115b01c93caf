/** The recipe of docs/guides/presence.md, evaluated as printed. */

import { type BusLike, EventBus } from '../../../src/index.ts'
import type { ChannelSource } from '../../../src/server/web/index.ts'
import { printedCode } from './printed.ts'

interface Recipe {
  presenceChannel(bus: BusLike, user: string): ChannelSource
  online: { initial: string[]; reduce(users: string[], event: unknown): string[] }
}

export const printedFile = (name: string): string => printedCode('guides/presence.md', name)

/** Each call has its own module state, as a process does. Uses the source, so it needs no build. */
export function loadRecipe(): Recipe {
  const code = (printedFile('presence.mjs') + printedFile('online.mjs')).replace(/^import .*|^export /gm, '')
  return new Function('EventBus', `'use strict'\n${code}\nreturn { presenceChannel, online }`)(EventBus)
}
