import { type Fields, fieldsOf } from '../messages.ts'

const SET_MODE = 'session/set_mode'
const SET_MODEL = 'session/set_model'
const SET_OPTION = 'session/set_config_option'

interface Setter {
  readonly method: string
  readonly params: Fields
  readonly isRequired?: boolean
}

type Send = (method: string, params: Fields) => Promise<boolean>

/** The mode, model and options of a session, as the requests that give them to a new process. */
export class SessionChoices {
  /** The latest change comes last: a mode may also be an option, and some agents update only one of the two. */
  readonly #setters = new Map<string, Setter>()

  /** Takes the result of opening the session, or the members of it that have changed. */
  observe({ models, configOptions, modes }: Fields): void {
    const { currentModelId: modelId } = fieldsOf(models)
    const { currentModeId: modeId, availableModes } = fieldsOf(modes)
    if (modelId) this.#putLast({ method: SET_MODEL, params: { modelId } })
    if (Array.isArray(configOptions)) this.#replaceOptions(configOptions.map(optionSetter))
    // Another mode may allow what the user has not. An agent that lists no modes need not have the method.
    if (modeId) this.#putLast({ method: SET_MODE, params: { modeId }, isRequired: !!availableModes })
  }

  /** A client's successful request is the latest change, even if the option already had that value. */
  confirm(method: unknown, params: Fields): void {
    const setter = method === SET_OPTION && this.#setters.get(keyOf({ method, params }))
    if (setter) this.#putLast(setter)
  }

  /** Resolves with false if the agent refuses the mode. */
  async restore(send: Send): Promise<boolean> {
    const setters = [...this.#setters.values()]
    // Twice, since an agent may refuse or lower a choice until it has a later one, such as the model.
    for (const { method, params } of setters) await send(method, params)
    for (const { method, params, isRequired } of setters) {
      if (!(await send(method, params)) && isRequired) return false
    }
    return true
  }

  /** Agents send all options when one has changed. */
  #replaceOptions(options: readonly Setter[]): void {
    const keys = new Set(options.map(keyOf))
    for (const [key, { method }] of this.#setters) {
      if (method === SET_OPTION && !keys.has(key)) this.#setters.delete(key)
    }
    for (const option of options) {
      if (this.#setters.get(keyOf(option))?.params.value !== option.params.value) this.#putLast(option)
    }
  }

  #putLast(setter: Setter): void {
    this.#setters.delete(keyOf(setter))
    this.#setters.set(keyOf(setter), setter)
  }
}

function keyOf({ method, params }: Setter): string {
  return JSON.stringify([method, params.configId])
}

function optionSetter(option: unknown): Setter {
  const { id, configId = id, currentValue: value } = fieldsOf(option)
  return {
    method: SET_OPTION,
    params: { configId, value, type: typeof value === 'boolean' ? 'boolean' : 'id' },
  }
}
