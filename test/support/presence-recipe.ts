/** The recipe of docs/presence.md, evaluated as printed. */

import { readFileSync } from 'node:fs'
import { type BusLike, EventBus } from '../../src/index.ts'
import type { ChannelSource } from '../../src/web/index.ts'
import { fencesOf } from '../package/support/readme.ts'

interface Recipe {
  presenceChannel(bus: BusLike, user: string): ChannelSource
  online: { initial: string[]; reduce(users: string[], event: unknown): string[] }
}

const fences = fencesOf(
  'presence.md',
  readFileSync(new URL('../../docs/presence.md', import.meta.url), 'utf8'),
)

export function printedFile(name: string): string {
  const fence = fences.find(({ directive }) => directive.kind === 'file' && directive.file === name)
  if (!fence) throw new Error(`docs/presence.md has no file ${name}`)
  return `${fence.text}\n`
}

/** Each call has its own module state, as a process does. Uses the source, so it needs no build. */
export function loadRecipe(): Recipe {
  const code = (printedFile('presence.mjs') + printedFile('online.mjs')).replace(/^import .*|^export /gm, '')
  return new Function('EventBus', `'use strict'\n${code}\nreturn { presenceChannel, online }`)(EventBus)
}
