/**
 * One connection of our own to the server of the user's client. Until it is closed, it is opened again whenever it is lost.
 *
 * States:
 * - *Closed*: at first, and after `close`.
 * - *Down*: connecting, or waiting to try again. Commands are rejected.
 * - *Up*: takes commands.
 */

import { after, now } from '../util/timer.ts'
import { connectLike, type RedisClient, type ServerConnection } from './client.ts'

const FIRST_PAUSE_MS = 50
const LONGEST_PAUSE_MS = 1000

export class RedisConnection {
  isUp = false
  /** The server's number for this connection. */
  clientId = ''
  /** Names the server process that `clientId` belongs to. */
  #runId = ''
  readonly #model: RedisClient
  readonly #onChange: (error?: unknown) => void
  /** The present connection. Callbacks of earlier ones are ignored. */
  #current: ServerConnection | undefined
  #failures = 0
  #cancelRetry = () => {}
  #unanswered = 0
  #heardAt = 0
  #needsPrimary = false
  /** Why the last connection was lost. */
  #lossReason: unknown

  /** `onChange` is called when the connection goes up, and with an error when it goes down or fails to come up. */
  constructor(model: RedisClient, onChange: (error?: unknown) => void) {
    this.#model = model
    this.#onChange = onChange
  }

  open(): void {
    this.#heardAt = now()
    const connection = connectLike(
      this.#model,
      () => void this.#greet(connection),
      (error) => this.#lose(connection, error),
    )
    this.#current = connection
  }

  async send(...args: string[]): Promise<unknown> {
    const connection = this.#current
    if (connection === undefined) throw new Error('the connection to Redis is closed')
    this.#unanswered++
    try {
      return await connection.send(args)
    } catch (error) {
      // Of a connection that was lost, the library only says that we have closed it since.
      throw connection === this.#current ? error : (this.#lossReason ?? error)
    } finally {
      this.#unanswered--
      this.#heardAt = now()
    }
  }

  /** Leaves a server that has refused a write, because it is a replica now. Only a primary will do from here on. */
  findPrimary(refusal: unknown): void {
    this.#needsPrimary = true
    this.#lose(this.#current, refusal)
  }

  /** Opens the connection again if an answer is due and nothing came for `ms`. */
  reopenIfSilent(ms: number): void {
    if (this.#unanswered > 0 && now() - this.#heardAt > ms) {
      this.#lose(this.#current, new Error(`Redis has not responded for ${ms} ms`))
    }
  }

  close(): void {
    this.#cancelRetry()
    this.isUp = false
    const connection = this.#current
    this.#current = undefined
    connection?.close()
  }

  async #greet(connection: ServerConnection): Promise<void> {
    // Some Redis users may not ask this, and go without the answer.
    const ask = (...args: string[]) => this.send(...args).then(String, () => '')
    const [clientId, info] = await Promise.all([ask('CLIENT', 'ID'), ask('INFO')])
    if (connection !== this.#current) return
    const refusal = this.#refusalOf(info)
    if (refusal !== undefined) return this.#lose(connection, new Error(refusal))
    const runId = /run_id:\w+/.exec(info)?.[0] ?? ''
    // Redis may still have to read commands of the connection that was lost. They must not run after what is sent now.
    if (this.clientId !== '' && runId !== '' && runId === this.#runId) {
      await ask('CLIENT', 'KILL', 'ID', this.clientId)
    }
    if (connection !== this.#current) return
    this.clientId = clientId
    this.#runId = runId
    this.#failures = 0
    this.isUp = true
    this.#onChange()
  }

  /** Why a server will not do, by its `INFO`. */
  #refusalOf(info: string): string | undefined {
    if (/^loading:1/m.test(info)) return 'LOADING Redis is loading its data'
    return this.#needsPrimary && info.includes('role:slave') ? 'READONLY this Redis is a replica' : undefined
  }

  #lose(connection: ServerConnection | undefined, error: unknown): void {
    if (connection === undefined || connection !== this.#current) return
    this.#lossReason = error
    this.close()
    // With a random share, so that a crowd of processes does not come back in step.
    const pause = Math.min(FIRST_PAUSE_MS * 2 ** this.#failures++, LONGEST_PAUSE_MS)
    this.#cancelRetry = after(pause * (0.75 + Math.random() / 2), () => this.open(), 'awaited')
    this.#onChange(error)
  }
}
