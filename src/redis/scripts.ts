import { createHash } from 'node:crypto'
import appendScript from './append.lua'
import { replyCodeOf } from './errors.ts'
import readScript from './read.lua'
import streamScript from './stream.lua'

export interface Script {
  readonly text: string
  /** The SHA-1 by which a server knows the script. */
  readonly sha: string
}

export type Send = (args: readonly string[]) => Promise<unknown>

let hashed: Readonly<Record<'append' | 'read' | 'stream', Script>> | undefined

/** Hashed on first use, so that importing has no side effect. */
export function scripts(): NonNullable<typeof hashed> {
  hashed ??= { append: scriptOf(appendScript), read: scriptOf(readScript), stream: scriptOf(streamScript) }
  return hashed
}

/** Sends the text only if the server does not know the script. */
export async function runScript(
  send: Send,
  { sha, text }: Script,
  keys: readonly string[],
  args: readonly string[],
): Promise<unknown> {
  try {
    return await send(['EVALSHA', sha, `${keys.length}`, ...keys, ...args])
  } catch (error) {
    if (replyCodeOf(error) !== 'NOSCRIPT') throw error
    return send(['EVAL', text, `${keys.length}`, ...keys, ...args])
  }
}

function scriptOf(text: string): Script {
  return { text, sha: createHash('sha1').update(text).digest('hex') }
}
