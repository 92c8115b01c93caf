import { callSafely } from '../../../client/internal.ts'

/** The part of `sessionStorage` and `localStorage` that a client uses. Exceptions are printed, and the client continues. */
export interface PageStorage {
  /** Returns the stored value synchronously, if there is one. Called once, when the client is created. */
  getItem(key: string): string | null | undefined
  /** Stores the connection ID and up to 100 session IDs as JSON, under a key that contains the URL. */
  setItem(key: string, value: string): unknown
}

/** Storage is small, and nobody returns to more sessions than this. The least recently used are dropped. */
const MAX_SESSIONS = 100

/**
 * The connection and session IDs of a client, saved for the next page. Without a storage, or if the browser denies access to it, they
 * last as long as this page.
 */
export class SavedState {
  readonly #storage: PageStorage | undefined
  readonly #key: string
  #connection: string | undefined
  /** In the order in which they were last used. */
  #sessions: readonly string[] = []

  constructor(storage: PageStorage | undefined, url: string) {
    this.#storage = storage
    this.#key = `resumable-bus ${url}`
    callSafely(() => this.#read(storage?.getItem(this.#key)), 'state.getItem')
  }

  /** The ID of the last connection. */
  get connection(): string | undefined {
    return this.#connection
  }

  set connection(id: string | undefined) {
    this.#connection = id
    this.#write()
  }

  get sessions(): readonly string[] {
    return this.#sessions
  }

  /** Moves or adds a session to the end of the list. */
  use(session: string): void {
    if (this.#sessions.at(-1) === session) return
    this.#sessions = [...this.#sessions.filter((other) => other !== session), session].slice(-MAX_SESSIONS)
    this.#write()
  }

  forget(session: string): void {
    if (!this.#sessions.includes(session)) return
    this.#sessions = this.#sessions.filter((other) => other !== session)
    this.#write()
  }

  /** Other code may have written the text, so nothing about it is assumed. */
  #read(text: string | null | undefined): void {
    const { connection, sessions } = (text ? JSON.parse(text) : {}) as {
      connection?: unknown
      sessions?: unknown
    }
    if (typeof connection === 'string') this.#connection = connection
    if (Array.isArray(sessions)) this.#sessions = sessions.filter((session) => typeof session === 'string')
  }

  #write(): void {
    const value = JSON.stringify({ connection: this.#connection, sessions: this.#sessions })
    callSafely(() => this.#storage?.setItem(this.#key, value), 'state.setItem')
  }
}
