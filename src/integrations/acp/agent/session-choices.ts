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

  /** Resolves with false if the agent refuses the mode. */
  async restore(send: Send): Promise<boolean> {
    let refused = await this.#sendAll(send)
    // A choice may depend on a later one, such as the model.
    if (refused.length > 0) refused = await this.#sendAll(send)
    return !refused.some(({ isRequired }) => isRequired)
  }

  /** Resolves with those that were refused. */
  async #sendAll(send: Send): Promise<Setter[]> {
    const refused: Setter[] = []
    for (const setter of [...this.#setters.values()]) {
      if (!(await send(setter.method, setter.params))) refused.push(setter)
    }
    return refused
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
