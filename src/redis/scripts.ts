import { createHash } from 'node:crypto'
import appendScript from './append.lua'
import streamScript from './stream.lua'

export interface Script {
  readonly text: string
  /** The SHA-1 by which a server knows the script. */
  readonly sha: string
}

let hashed: { readonly append: Script; readonly stream: Script } | undefined

/** Hashed on first use, so that importing has no side effect. */
export function scripts(): NonNullable<typeof hashed> {
  hashed ??= { append: scriptOf(appendScript), stream: scriptOf(streamScript) }
  return hashed
}

function scriptOf(text: string): Script {
  return { text, sha: createHash('sha1').update(text).digest('hex') }
}
