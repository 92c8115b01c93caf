import { type Fields, fieldsOf } from '../messages.ts'
import { SESSION_PARAMS } from '../protocol.ts'

/** The parameters that the agent last opened a session with, such as its directories and MCP servers. */
export class SessionSettings {
  readonly #values = new Map<string, string>()

  apply(params: unknown): void {
    for (const [name, json] of settingsIn(fieldsOf(params))) this.#values.set(name, json)
  }

  /** Whether a request to open the session asks for something else. Parameters that it omits do not count. */
  differFrom(params: unknown): boolean {
    return settingsIn(fieldsOf(params)).some(([name, json]) => json !== (this.#values.get(name) ?? NONE))
  }
}

const NONE = '[]'

function settingsIn(params: Fields): [name: string, json: string][] {
  return Object.entries(SESSION_PARAMS)
    .filter(
      ([name, kind]) => kind !== 'once' && name !== '_meta' && (params[name] ?? undefined) !== undefined,
    )
    .map(([name]) => [name, JSON.stringify(params[name])])
}
