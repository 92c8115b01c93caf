import { type Fields, fieldsOf } from '../messages.ts'
import { SESSION_PARAMS } from '../protocol.ts'
import type { SavedState } from './saved-state.ts'
import { SessionMode } from './session-mode.ts'

/** The sessions that a client has opened, with the parameters for reopening them. Keeps `stream.sessions` up to date. */
export class OpenSessions {
  readonly #saved: SavedState
  readonly #params = new Map<string, Fields>()
  readonly #inUse = new Set<string>()
  readonly #updatedAt = new Map<string, number>()
  readonly #modes = new Map<string, SessionMode>()
  #lastUpdateAt = 0

  constructor(saved: SavedState) {
    this.#saved = saved
  }

  get ids(): string[] {
    return [...this.#params.keys()]
  }

  has(session: string): boolean {
    return this.#params.has(session)
  }

  /** The agent has accepted a request that opens or uses the session, and reopening it has not failed since. */
  isInUse(session: string): boolean {
    return this.#inUse.has(session)
  }

  setInUse(session: string, isInUse: boolean): void {
    if (isInUse) this.#inUse.add(session)
    else this.#inUse.delete(session)
  }

  /** Also true for a session of the previous page that this one has not opened. */
  isListed(session: string): boolean {
    return this.#saved.sessions.includes(session)
  }

  paramsOf(session: string): Fields | undefined {
    return this.#params.get(session)
  }

  modeOf(session: string): SessionMode {
    const mode = this.#modes.get(session) ?? new SessionMode()
    this.#modes.set(session, mode)
    return mode
  }

  opened(session: string, params: unknown): void {
    const sticky = Object.entries(this.#params.get(session) ?? {}).filter(
      ([name]) => SESSION_PARAMS[name] === 'sticky',
    )
    const given = Object.entries(fieldsOf(params)).filter(
      ([name, value]) => SESSION_PARAMS[name] !== 'once' && value !== undefined,
    )
    this.#params.set(session, Object.fromEntries([...sticky, ...given]))
    this.#inUse.add(session)
    this.used(session)
    this.updated(session)
  }

  /** The user has received a message about the session. Uses the wall clock, which continues while a device sleeps. */
  updated(session: string): void {
    this.#lastUpdateAt = Date.now()
    if (this.has(session)) this.#updatedAt.set(session, this.#lastUpdateAt)
  }

  /** When the user last received a message about any session. */
  get lastUpdateAt(): number {
    return this.#lastUpdateAt
  }

  updatedAt(session: string): number | undefined {
    return this.#updatedAt.get(session)
  }

  used(session: string): void {
    if (this.has(session)) this.#saved.use(session)
  }

  /** Updates the `configOptions` parameter from a result or an update, so that reopening does not undo later changes. */
  configured(session: string | undefined, { configOptions: current }: Fields): void {
    if (session === undefined || !Array.isArray(current)) return
    const params = this.#params.get(session)
    if (!Array.isArray(params?.configOptions)) return
    const values = new Map(
      current.map(fieldsOf).map((option) => [option.configId ?? option.id, option.currentValue]),
    )
    const configOptions = params.configOptions
      .map(fieldsOf)
      .map((option) => ({ ...option, value: values.get(option.configId) ?? option.value }))
    this.#params.set(session, { ...params, configOptions })
  }

  /** Neither this page nor the next will open the session again. */
  forget(session: string): void {
    this.#params.delete(session)
    this.#inUse.delete(session)
    this.#updatedAt.delete(session)
    this.#modes.delete(session)
    this.#saved.forget(session)
  }
}
