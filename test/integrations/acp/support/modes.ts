/* Gives the model agent a mode, which it forgets with its process. Like Qwen, it sends no update when a client sets it. */

import type { Message } from '../../../support/acp/agent.ts'
import { type ModelAgent, SESSION } from './model-agent.ts'
import type { Page } from './page.ts'
import { isOpen } from './scenes.ts'
import type { Version } from './view.ts'

const MODES = ['read-only', 'default', 'bypass']

export class Modes {
  /** The mode in which the session is created or opened. */
  initial = 'default'
  current: string | undefined
  omitsSettings = false
  /** Like opencode, it reports no `modes`, but accepts `session/set_mode`. */
  hasOnlyOption = false
  /** The mode in which each prompt ran. */
  readonly ran: string[] = []
  readonly #agent: ModelAgent
  readonly #version: Version

  constructor(agent: ModelAgent, version: Version) {
    this.#agent = agent
    this.#version = version
    agent.intercept = (message) => this.#handle(message)
  }

  /** The agent changes the mode by itself. */
  switchTo(mode: string): void {
    this.current = mode
    this.#agent.update({ sessionUpdate: 'config_option_update', ...this.#options() })
  }

  #options(): object {
    const id = { [this.#version === 1 ? 'id' : 'configId']: 'approvals' }
    const options = [{ name: 'All', options: MODES.map((value) => ({ value, name: value })) }]
    return {
      configOptions: [{ ...id, category: 'mode', type: 'select', currentValue: this.current, options }],
    }
  }

  #handle(message: Message): boolean {
    const { id, method, params } = message
    const respond = (result: object) => this.#agent.send({ id, result })
    if (method === 'initialize' || method === 'session/close') this.current = undefined
    if (method === 'session/prompt') this.ran.push(this.current as string)
    if (method === 'session/new' || isOpen(message)) {
      this.current = params.configOptions?.[0].value ?? this.current ?? this.initial
      const modes = { currentModeId: this.current, availableModes: MODES.map((id) => ({ id, name: id })) }
      const hasModes = this.#version === 1 && !this.hasOnlyOption
      const settings = !this.omitsSettings && { ...this.#options(), ...(hasModes && { modes }) }
      respond({ ...(!isOpen(message) && { sessionId: SESSION }), ...settings })
    } else if (method !== 'session/set_mode' && method !== 'session/set_config_option') return false
    else if (MODES.includes(params.modeId ?? params.value)) {
      this.current = params.modeId ?? params.value
      respond(params.modeId ? {} : this.#options())
    } else setTimeout(() => this.#agent.send({ id, error: { code: -32602, message: 'Unknown mode' } }), 100)
    return true
  }
}

export const setOption = (page: Page, value: string) =>
  page.request('session/set_config_option', { sessionId: SESSION, configId: 'approvals', type: 'id', value })

export const setMode = (page: Page, modeId: string) =>
  page.request('session/set_mode', { sessionId: SESSION, modeId })

/** The modes that the page's updates have reported, in either form. */
export const reportedModes = (page: Page): string[] =>
  page.received.flatMap(
    ({ params }) => params?.update?.currentModeId ?? params?.update?.configOptions?.[0].currentValue ?? [],
  )
