import type { Message } from '../messages.ts'
import type { ClientSettings } from './options.ts'

/** The client, as its parts see it. */
export interface ClientContext {
  readonly settings: ClientSettings
  /** Aborts when the client ends. */
  readonly signal: AbortSignal
  /** Passes a message to the user. */
  readonly deliver: (message: Message) => void
  /** Ends the client, and fails the user's stream if there is an error. */
  readonly end: (error?: unknown) => void
  readonly throwIfEnded: () => void
}
