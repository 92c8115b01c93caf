/* Parses the request headers that start, resume or stop a run. */

import { RUN_HEADER, type Verb } from './wire.ts'

export interface Command {
  readonly verb: Verb
  /** The digits of the end mark. If the client sent none, the body gets no end mark. */
  readonly mark: string | undefined
  /** The run id, which the client knows from the first response. */
  readonly token: string | undefined
  /** The first byte that the client asks for, from `Range`. */
  readonly offset: number | undefined
  readonly isPost?: boolean
}

/** Undefined if `Resumable-Run` is malformed: a damaged resume must not be taken for a start. */
export function parseCommand({ headers, method }: Request): Command | undefined {
  const header = headers.get(RUN_HEADER)
  const fields = /^(start|resume|stop) ([\da-f]{16,64})(?: (\w{1,128})?)?$/.exec(header ?? '')
  if (header && !fields) return undefined
  const range = /^bytes=(\d{1,15})-/.exec(headers.get('range') ?? '')?.[1]
  return {
    verb: (fields?.[1] as Verb | undefined) ?? (range === undefined ? 'start' : 'resume'),
    mark: fields?.[2],
    token: fields?.[3],
    offset: range === undefined ? undefined : Number(range),
    isPost: method === 'POST',
  }
}

/** Whether the request claims to resume or stop a run, even in a malformed header. A rate limiter may have skipped it for that. */
export function isFollowUp({ headers }: Request): boolean {
  return /^(resume|stop)/i.test(headers.get(RUN_HEADER) ?? '')
}
