import { digest } from '../../../../util/digest.ts'
import { fieldsOf } from '../../messages.ts'
import { SESSION_PARAMS } from '../../protocol.ts'
import type { ProtocolVersion } from '../../versions.ts'

/** The parameters that the agent last opened a session with, such as its directories and MCP servers. */
export class SessionSettings {
  readonly #values = new Map<string, string>()

  /** Not a string if it is too long to be kept. */
  get cwd(): unknown {
    return JSON.parse(this.#values.get('cwd') ?? 'null')
  }

  apply(params: unknown, version: ProtocolVersion): void {
    for (const [name, json] of settingsIn(params, version)) this.#values.set(name, json)
  }

  /** Whether a request to open the session asks for something else. An omitted parameter counts only if that means an empty list. */
  differFrom(params: unknown, version: ProtocolVersion): boolean {
    return settingsIn(params, version).some(([name, json]) => json !== (this.#values.get(name) ?? NONE))
  }
}

const NONE = '[]'

/** A session keeps its settings for as long as it lives, outside every limit. Comparing a longer one needs only its digest. */
const MAX_KEPT_LENGTH = 4096

function comparableJsonOf(value: unknown): string {
  const json = JSON.stringify(value)
  return json.length <= MAX_KEPT_LENGTH ? json : JSON.stringify({ digest: digest(json) })
}

function settingsIn(given: unknown, { emptyIfOmitted }: ProtocolVersion): [name: string, json: string][] {
  const params = { ...fieldsOf(given) }
  for (const name of emptyIfOmitted) params[name] ??= []
  return Object.entries(SESSION_PARAMS)
    .filter(
      ([name, kind]) => kind !== 'once' && name !== '_meta' && (params[name] ?? undefined) !== undefined,
    )
    .map(([name]) => [name, comparableJsonOf(params[name])])
}
