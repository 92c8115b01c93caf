import { type Fields, fieldsOf } from '../messages.ts'
import { paramsToReopen, SESSION_PARAMS } from '../protocol.ts'
import type { ProtocolVersion } from '../versions.ts'

/** The parameters that the agent last opened a session with, such as its directories and MCP servers. */
export class SessionSettings {
  /** What opens the session again as it is. */
  params: Fields = {}
  readonly #values = new Map<string, string>()

  apply(params: unknown, version: ProtocolVersion): void {
    this.params = paramsToReopen(this.params, params)
    for (const [name, json] of settingsIn(params, version)) this.#values.set(name, json)
  }

  /** Whether a request to open the session asks for something else. An omitted parameter counts only if that means an empty list. */
  differFrom(params: unknown, version: ProtocolVersion): boolean {
    return settingsIn(params, version).some(([name, json]) => json !== (this.#values.get(name) ?? NONE))
  }
}

const NONE = '[]'

function settingsIn(given: unknown, { emptyIfOmitted }: ProtocolVersion): [name: string, json: string][] {
  const params = { ...fieldsOf(given) }
  for (const name of emptyIfOmitted) params[name] ??= []
  return Object.entries(SESSION_PARAMS)
    .filter(
      ([name, kind]) => kind !== 'once' && name !== '_meta' && (params[name] ?? undefined) !== undefined,
    )
    .map(([name]) => [name, JSON.stringify(params[name])])
}

type Setter = readonly [method: string, params: Fields]

/** The requests that give a session the mode, model and options of this result, in the order of its members. */
export function settersOf(result: Fields): Setter[] {
  return Object.entries(result).flatMap(([name, value]): Setter[] => {
    const { currentModeId: modeId, currentModelId: modelId } = fieldsOf(value)
    if (name === 'modes' && modeId) return [['session/set_mode', { modeId }]]
    if (name === 'models' && modelId) return [['session/set_model', { modelId }]]
    return name === 'configOptions' && Array.isArray(value) ? value.map(optionSetter) : []
  })
}

function optionSetter(option: unknown): Setter {
  const { id, configId = id, currentValue: value } = fieldsOf(option)
  return [
    'session/set_config_option',
    { configId, value, type: typeof value === 'boolean' ? 'boolean' : 'id' },
  ]
}
