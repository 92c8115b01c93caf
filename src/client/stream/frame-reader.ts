/* Makes frames of the blocks that a bus writes, and drops events that came before. */

import type { Frame } from '../../core/api/event.ts'
import { createError } from '../../util/errors.ts'
import { controlTypeOf } from '../frames/control-type.ts'
import { CursorTracker, type ResyncData } from '../frames/cursor-tracker.ts'
import { type EndDetails, isLastFrame } from '../frames/last-frame.ts'
import { blockTooLarge } from '../http/errors.ts'
import type { BlockReader, BlockReports } from './base-stream.ts'

/** Takes the frames, and keeps the cursor after the last one. */
export interface FrameSink {
  cursor: string | undefined
  put(frame: Frame): void
}

export class FrameReader implements BlockReader {
  readonly #sink: FrameSink
  readonly #reports: Pick<BlockReports, 'onLastFrame' | 'onUnreadable'>
  readonly #tracker: CursorTracker

  constructor(sink: FrameSink, reports: Pick<BlockReports, 'onLastFrame' | 'onUnreadable'>) {
    this.#sink = sink
    this.#reports = reports
    this.#tracker = new CursorTracker(sink, (data) => sink.put({ v: 1, type: 'state_resync_required', data }))
  }

  read(id: string | undefined, event: string | undefined, data: string): void {
    const isSnapshot = event === 'snapshot' && data !== ''
    if (id !== undefined) {
      const type = data && controlTypeOf(event, data)
      // A route on `followBus` sends its control frames with the cursor after them, which may repeat or go back.
      if (isSnapshot || type === 'state_resync_required') this.#tracker.startAt(id)
      else if (type === 'replay_complete') this.#tracker.moveTo(id, false)
      else if (!this.#tracker.moveTo(id, data !== '') || !data) {
        // A transport's snapshot has no event name, and repeats the cursor if nothing was published during a reconnect.
        if (type !== 'snapshot') return
        this.#tracker.startAt(id)
      }
    }
    let frame: Frame
    try {
      frame = parseFrame(data)
    } catch (error) {
      // A block without an id, with a name and without a brace is something else, like a heartbeat.
      const isBroken = error instanceof SyntaxError && (!event || data[0] === '{')
      const isMeantAsFrame = id !== undefined || isSnapshot || isBroken
      if (isMeantAsFrame) this.#report(error as Error, id, event, data)
      return
    }
    if (id === undefined) this.#takeControlFrame(frame)
    else this.#sink.put(frame)
  }

  skip(id: string | undefined, event: string | undefined): void {
    if (id === undefined) this.#report(blockTooLarge(), id, event, '')
    else if (event === 'snapshot') this.#tracker.skipSnapshot(id)
    else this.#tracker.skip(id)
  }

  #takeControlFrame(frame: Frame): void {
    const { type, data } = frame
    if (type === 'state_resync_required') this.#tracker.resync(data as ResyncData | null)
    // The end of the loop says the same.
    if (type !== 'stream_ended') this.#sink.put(frame)
    if (isLastFrame(type)) this.#reports.onLastFrame(type, (data ?? {}) as EndDetails)
  }

  #report(error: Error, id: string | undefined, event = 'message', data: string): void {
    const { cursor } = this.#sink
    this.#reports.onUnreadable(error, { ...(id !== undefined && { id }), event, data, cursor })
  }
}

function parseFrame(data: string): Frame {
  const frame: Frame = JSON.parse(data)
  if (frame?.v !== 1 || typeof frame.type !== 'string')
    throw createError('invalid_message', 'invalid event envelope', { type: TypeError })
  return frame
}
