import { callSafely } from '../../../util/call-safely.ts'
import { createError } from '../../../util/errors.ts'
import { type Fields, fieldsOf } from '../messages.ts'
import { SESSION_EXPIRED } from '../wire.ts'
import type { AttachedState, AttachedTurn, AttachSessionOptions } from './types.ts'

/** The `state` of an attached session, and the callers that wait for it to change. */
export class SessionStore {
  state: AttachedState
  readonly #onChange: AttachSessionOptions['onChange']
  readonly #waiters: (() => void)[] = []

  constructor(sessionId: string | undefined, onChange: AttachSessionOptions['onChange']) {
    const flags = { isReconnecting: false, isIncomplete: false }
    this.state = { status: 'loading', sessionId, turn: { state: 'idle' }, ...flags, error: undefined }
    this.#onChange = onChange
  }

  set(change: Partial<AttachedState>): void {
    for (const wake of this.#waiters.splice(0)) wake()
    const isSame = Object.entries(change).every(([key, value]) => fieldsOf(this.state)[key] === value)
    if (isSame || this.state.status === 'closed') return
    this.state = { ...this.state, ...change }
    this.notify()
  }

  notify(): void {
    const onChange = this.#onChange
    callSafely(() => onChange?.(this.state), 'onChange')
  }

  end(status: 'gone' | 'closed', error: Error | undefined): void {
    const turn = nextTurn(this.state.turn, {})
    this.set({ status, error, turn, ...(status === 'closed' && { isReconnecting: false }) })
  }

  /** Waits for the last of the loads that follow each other, and for `isDone`. `onChange` may replace a conversation that is gone. */
  async whenLive(id: string | undefined, isDone = (): unknown => true): Promise<string> {
    for (;;) {
      const { status, sessionId, error } = this.state
      if (id !== undefined && id !== sessionId) throw gone()
      if (status === 'live' && isDone()) return sessionId as string
      if (status !== 'live' && status !== 'loading') throw error ?? closed()
      await new Promise<void>((resolve) => this.#waiters.push(resolve))
    }
  }
}

/** How a turn ended stays until the next one starts. */
export function nextTurn(last: AttachedTurn, { state = 'idle', stopReason, error }: Fields): AttachedTurn {
  if (state !== 'idle') return { state: 'running' }
  if (error) return { state: 'idle', error } as AttachedTurn
  if (stopReason) return { state: 'idle', stopReason } as AttachedTurn
  return last.state === 'running' ? { state: 'interrupted' } : last
}

export const gone = (): Error => createError(SESSION_EXPIRED, 'the agent no longer has this conversation')
export const closed = (): Error => createError('closed', 'the session is closed')
