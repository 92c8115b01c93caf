/*
 * Reads the blocks of a bus for a store. It sees to it that no event is applied to a state that it does not belong to.
 *
 * - *Waiting for a snapshot*: on a connection that began without a cursor, and after a resync frame that announces one. If an
 *   event comes first, the server has no `snapshot`.
 * - *Applying*: each event belongs to the state as it is.
 * - *Incomplete*: events are missing, and the server has announced no snapshot. The rest of the connection is ignored, and the
 *   next one begins without a cursor.
 */

import {
  type BlockReader,
  type BlockReports,
  blockTooLarge,
  controlTypeOf,
  type FrameBuffer,
  FrameReader,
  type FrameSink,
} from '../../client/internal.ts'
import type { BusEvent, Frame } from '../../core/api/event.ts'
import { noSnapshot } from './errors.ts'

export interface StateHandler {
  /** The state may be older than the connection. The events after it follow, and then `onCaughtUp`. */
  onSnapshot(state: unknown): void
  onEvent(event: BusEvent): void
  /** The state has every event that was there when the connection began. */
  onCaughtUp(): void
  /** The connection is over, or events are missing. The state is old until `onCaughtUp`. */
  onOld(): void
  /** The state can no longer follow the stream. */
  onFailure(error: unknown): void
}

export class StateReader implements BlockReader, FrameSink {
  /** It gets a snapshot instead. */
  readonly needsNoCursor = true
  phase: 'waiting' | 'applying' | 'incomplete'
  readonly #buffer: FrameBuffer<never>
  readonly #reports: BlockReports
  readonly #handler: StateHandler
  readonly #frames: FrameReader

  constructor(buffer: FrameBuffer<never>, reports: BlockReports, handler: StateHandler) {
    this.#buffer = buffer
    this.#reports = reports
    this.#handler = handler
    this.phase = phaseAt(buffer.cursor)
    this.#frames = new FrameReader(this, {
      onLastFrame: reports.onLastFrame,
      onUnreadable(error, block) {
        reports.onUnreadable(error, block)
        if (block.id !== undefined || block.event === 'snapshot') handler.onFailure(error)
      },
    })
  }

  get cursor(): string | undefined {
    return this.#buffer.cursor
  }

  set cursor(cursor: string | undefined) {
    this.#buffer.cursor = cursor
  }

  /** A connection was opened, with the cursor where there was one. */
  onOpen(cursor: string | undefined): void {
    this.phase = phaseAt(cursor)
  }

  onReplayEnd(): void {
    if (this.phase === 'applying') this.#handler.onCaughtUp()
  }

  onCut(): void {
    this.#handler.onOld()
  }

  read(id: string | undefined, event: string | undefined, data: string): void {
    // A cursor without a state. On a quiet bus, nothing else tells that no snapshot will come.
    const lacksState =
      this.phase === 'waiting' &&
      id !== undefined &&
      (!data || controlTypeOf(event, data) === 'replay_complete')
    if (lacksState) this.#handler.onFailure(noSnapshot())
    else this.#frames.read(id, event, data)
    if (this.phase === 'incomplete') this.#reports.startOver()
  }

  skip(_id: string | undefined, event: string | undefined): void {
    if (event === 'snapshot') this.#handler.onFailure(blockTooLarge())
    else {
      this.phase = 'incomplete'
      this.#reports.startOver()
    }
  }

  put(frame: Frame): void {
    if (this.phase === 'incomplete') return
    if (frame.id !== undefined) {
      if (this.phase === 'waiting') this.#handler.onFailure(noSnapshot())
      else this.#handler.onEvent(frame)
    } else if (frame.type === 'snapshot') {
      this.phase = 'applying'
      this.#handler.onSnapshot(frame.data)
      if (!this.#reports.announcesReplayEnd()) this.#handler.onCaughtUp()
    } else if (frame.type === 'replay_complete') {
      this.onReplayEnd()
    } else if (frame.type === 'state_resync_required') {
      // A server may leave the data out.
      this.phase = frame.data?.snapshot ? 'waiting' : 'incomplete'
      this.#handler.onOld()
    }
  }
}

/** A state belongs to each cursor. Without one, the state is still to come. */
function phaseAt(cursor: string | undefined): 'waiting' | 'applying' {
  return cursor === undefined ? 'waiting' : 'applying'
}
