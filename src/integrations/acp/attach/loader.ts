/* The requests that create, load and list sessions. An agent works in whatever folder a load names, so that is never guessed. */

import { callSafely } from '../../../util/call-safely.ts'
import type { AcpClientStream } from '../client/client.ts'
import { isSessionGone } from '../client/open-errors.ts'
import type { ClientSettings } from '../client/options.ts'
import { type Fields, fieldsOf, RPC_METHOD_NOT_FOUND } from '../messages.ts'
import { withTerms } from '../terms.ts'
import type { ProtocolVersion } from '../versions.ts'
import type { AttachSessionOptions, ListedSession } from './types.ts'

/** The SDK's `connection.agent`. */
export interface Rpc {
  request(method: string, params: object): Promise<Fields>
  notify(method: string, params: object): Promise<void>
}

interface LoaderOptions extends Pick<AttachSessionOptions, 'cwd' | 'params'> {
  readonly rpc: Rpc
  readonly stream: AcpClientStream
  readonly storage: ClientSettings['state']
  /** Resolves once the connection is initialized. */
  readonly version: Promise<ProtocolVersion>
}

export class SessionLoader {
  readonly #options: LoaderOptions
  /** That of the session that was last created or loaded. */
  #folder: string | undefined

  constructor(options: LoaderOptions) {
    this.#options = options
  }

  async create(): Promise<Fields> {
    const { rpc, cwd } = this.#options
    const response = await rpc.request('session/new', await this.#paramsFor(cwd))
    this.#saveFolder(response.sessionId as string, cwd)
    return response
  }

  /** Asks for the whole history. Resolves with undefined if the session is gone. */
  async load(sessionId: string): Promise<Fields | undefined> {
    const { rpc, stream, cwd, version } = this.#options
    const { method, params: replay } = (await version).historyRequest
    let listError: unknown
    // A live session can be joined without the list.
    const folder = await this.#folderOf(sessionId).catch((error): undefined => {
      listError = error
    })
    const params = { ...(await this.#paramsFor(folder ?? cwd)), ...replay, sessionId }
    const wasOpen = stream.sessions.includes(sessionId)
    try {
      // Agents list no session that has no message. Only the bridge may respond then, since the folder is a guess.
      if (!folder) return (await rpc.request(method, withTerms(params, { liveOnly: true }))) ?? {}
      const response = await rpc.request(method, params).catch((error) => {
        if (method !== 'session/load' || !isUnknownMethod(error)) throw error
        return rpc.request('session/resume', params)
      })
      this.#saveFolder(sessionId, folder)
      return response ?? {}
    } catch (error) {
      // The stream knows whether the agent stores sessions, but tracks only those that it has opened.
      const isGone =
        folder && wasOpen ? !stream.sessions.includes(sessionId) : isSessionGone(error, method, false)
      if (isGone && !listError) return undefined
      throw listError ?? error
    }
  }

  /** Without a `cwd`, Qwen lists only the sessions of the folder in which it was started. */
  async *list(): AsyncIterable<ListedSession> {
    const { rpc, cwd, version } = this.#options
    await version
    const seen = new Set<string>()
    for (const filter of [{}, { cwd }]) {
      let cursor: unknown
      do {
        const page = await rpc.request('session/list', cursor ? { ...filter, cursor } : filter)
        for (const session of (page.sessions ?? []) as ListedSession[]) {
          if (!seen.has(session.sessionId)) yield session
          seen.add(session.sessionId)
        }
        cursor = page.nextCursor
      } while (cursor)
    }
  }

  async #paramsFor(cwd: string): Promise<Fields> {
    const { version, params } = this.#options
    const needsServers = !(await version).emptyIfOmitted.includes('mcpServers')
    return { ...(needsServers && { mcpServers: [] }), ...params, cwd }
  }

  /** Undefined if the agent has a list, and the session is not in it. */
  async #folderOf(sessionId: string): Promise<string | undefined> {
    const { storage, cwd } = this.#options
    callSafely(() => (this.#folder ??= storage?.getItem(keyOf(sessionId)) ?? undefined), 'state.getItem')
    if (this.#folder) return this.#folder
    try {
      for await (const session of this.list()) if (session.sessionId === sessionId) return session.cwd
      return undefined
    } catch (error) {
      if (isUnknownMethod(error)) return cwd
      throw error
    }
  }

  #saveFolder(sessionId: string, folder: string): void {
    this.#folder = folder
    callSafely(() => this.#options.storage?.setItem(keyOf(sessionId), folder), 'state.setItem')
  }
}

function keyOf(sessionId: string): string {
  return `cwd ${sessionId}`
}

function isUnknownMethod(error: unknown): boolean {
  return fieldsOf(error).code === RPC_METHOD_NOT_FOUND
}
