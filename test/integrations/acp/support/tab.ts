/* A client of the official SDK that is attached to one conversation, and only renders it. */

import { client } from '@agentclientprotocol/sdk'
import { client as clientV2 } from '@agentclientprotocol/sdk/experimental/v2'
import {
  type AcpBridge,
  type AttachedSession,
  type AttachedState,
  type AttachSessionOptions,
  attachSession,
  createAcpHttpStream,
  createAcpWebSocketStream,
} from '../../../../src/integrations/acp/index.ts'
import type { Message } from '../../../support/acp/agent.ts'
import type { Setup } from './deployment.ts'
import { SESSION } from './model-agent.ts'
import { Network } from './network.ts'
import { View } from './view.ts'

interface Dialog {
  readonly toolCallId: string
  readonly signal: AbortSignal
  approve(): void
}

export interface TabOptions extends Partial<AttachSessionOptions> {
  storage?: Map<string, string>
}

/** How a prompt has settled: its stop reason, `interrupted`, or the code of its error. */
export type Outcome = { result?: string; text?: string }

export class Tab {
  readonly network: Network
  readonly storage: Map<string, string>
  readonly session: AttachedSession<unknown>
  /** Every dialog that was opened. It does nothing at its signal, so a late click is possible. */
  readonly dialogs: Dialog[] = []
  /** The `mayHaveCounted` of each `answer_ignored`. */
  readonly ignoredAnswers: boolean[] = []
  readonly states: AttachedState[] = []
  /** The text after each update. */
  readonly texts: string[] = []
  readonly #view: View
  #isUnloaded = false

  constructor(
    server: { readonly bridge: AcpBridge },
    { version, transport }: Setup,
    { storage = new Map(), ...options }: TabOptions = {},
  ) {
    this.network = new Network(server)
    this.storage = storage
    this.#view = new View(version)
    const app: Message = (version === 2 ? clientV2 : client)()
    app.onNotification('session/update', ({ params }: Message) => {
      this.#view.apply(SESSION, params.update)
      this.texts.push(this.text)
    })
    app.onNotification(
      '_resumable_bus/answer_ignored',
      Object,
      ({ params }: Message) => void this.ignoredAnswers.push(params.mayHaveCounted),
    )
    app.onRequest('session/request_permission', ({ params, signal }: Message) => {
      const { toolCallId } = params.toolCall ?? params.subject?.toolCall ?? {}
      return new Promise((resolve) => {
        const approve = () => resolve({ outcome: { outcome: 'selected', optionId: 'yes' } })
        this.dialogs.push({ toolCallId, signal, approve })
      })
    })
    const settings = {
      retryMs: 100,
      maxRetryMs: 100,
      onError() {},
      state: {
        getItem: (key: string) => storage.get(key) ?? null,
        setItem: (key: string, value: string) => void (this.#isUnloaded || storage.set(key, value)),
        removeItem: (key: string) => void (this.#isUnloaded || storage.delete(key)),
      },
    }
    const stream =
      transport === 'HTTP'
        ? createAcpHttpStream('http://host/acp', { ...settings, fetch: this.network.fetch })
        : createAcpWebSocketStream('http://host/acp', { ...settings, WebSocket: this.network.WebSocket })
    this.session = attachSession(app, stream, {
      name: 'tab',
      cwd: '/project',
      onReset: () => this.#view.clear(),
      onChange: (state) => this.states.push(state),
      ...options,
    })
  }

  get text(): string {
    return this.#view.text(SESSION)
  }

  get state(): AttachedState {
    return this.session.state
  }

  /** The result is filled in when the prompt settles, with the view's text at that moment. */
  prompt(text: string): Outcome {
    const outcome: Outcome = {}
    void this.session
      .prompt(text)
      .then(
        ({ state, stopReason = state }) => stopReason,
        ({ code, data }) => `rejected: ${data?.code ?? code}`,
      )
      .then((result) => Object.assign(outcome, { result, text: this.text }))
    return outcome
  }

  /** Like a page that is closed: it tells nobody. */
  unload(): void {
    this.#isUnloaded = true
    this.network.goOffline()
    this.session.close()
  }
}
