import { type Fields, fieldsOf } from '../messages.ts'
import { SESSION_PARAMS } from '../protocol.ts'
import type { SavedState } from './saved-state.ts'

/** The sessions that a client has opened, with the parameters for reopening them. Keeps `stream.sessions` up to date. */
export class OpenSessions {
  readonly #saved: SavedState
  readonly #params = new Map<string, Fields>()
  readonly #failedToReopen = new Set<string>()

  constructor(saved: SavedState) {
    this.#saved = saved
  }

  get ids(): string[] {
    return [...this.#params.keys()]
  }

  has(session: string): boolean {
    return this.#params.has(session)
  }

  /** Like `has`, but false from a failure to reopen the session until the agent accepts a request that needs it open. */
  isOpenInAgent(session: string): boolean {
    return this.has(session) && !this.#failedToReopen.has(session)
  }

  setOpenInAgent(session: string, isOpen: boolean): void {
    if (isOpen) this.#failedToReopen.delete(session)
    else this.#failedToReopen.add(session)
  }

  /** Also true for a session of the previous page that this one has not opened. */
  isListed(session: string): boolean {
    return this.#saved.sessions.includes(session)
  }

  paramsOf(session: string): Fields | undefined {
    return this.#params.get(session)
  }

  opened(session: string, params: unknown): void {
    const sticky = Object.entries(this.#params.get(session) ?? {}).filter(
      ([name]) => SESSION_PARAMS[name] === 'sticky',
    )
    const given = Object.entries(fieldsOf(params)).filter(
      ([name, value]) => SESSION_PARAMS[name] !== 'once' && value !== undefined,
    )
    this.#params.set(session, Object.fromEntries([...sticky, ...given]))
    this.used(session)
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
    this.#failedToReopen.delete(session)
    this.#saved.forget(session)
  }
}
