/*
 * Saves the state of a projection: a second after it has changed, with all that came meanwhile, and when the projection ends. One
 * call of `save` follows the other, and one that fails is repeated.
 */

import { reportOnce } from '../../bus-internals/hooks.ts'
import type { BusLike } from '../../core/bus-like.ts'
import { hasCode } from '../../util/errors.ts'
import { after, now } from '../../util/timer.ts'
import type { PlacedSnapshot } from '../snapshot/snapshot.ts'
import { whenSettled } from '../snapshot/when-settled.ts'

const SAVE_EVERY_MS = 1000
/**
 * The JSON of 10 MB blocks the event loop for 0.2 s. The next call comes after this many times as long, so that saving takes no
 * more than a twentieth of the time.
 */
const PAUSE_FACTOR = 20

interface SavedState<State> {
  /** Returns the present state, or undefined where there is none. */
  read(): PlacedSnapshot<State> | undefined
  save(snapshot: PlacedSnapshot<State>): unknown
}

export class StateSaver<State> {
  readonly #bus: BusLike
  readonly #state: SavedState<State>
  /** No call of `save` was given the present state. */
  #isChanged = false
  #isSaving = false
  #pauseMs = SAVE_EVERY_MS
  #cancelNext: (() => void) | undefined
  /** What is to be saved for the last time. Set when the projection has ended, which then has no present state any more. */
  #last: { readonly snapshot: PlacedSnapshot<State> | undefined } | undefined

  constructor(bus: BusLike, state: SavedState<State>) {
    this.#bus = bus
    this.#state = state
  }

  noteChange(): void {
    this.#isChanged = true
    if (!this.#isSaving) this.#cancelNext ??= after(this.#pauseMs, () => this.#saveNow())
  }

  /** Saves what is not saved yet, for the last time: at once, or after the call that is under way. */
  end(): void {
    if (this.#last) return
    this.#last = { snapshot: this.#state.read() }
    this.#cancelNext?.()
    if (!this.#isSaving) this.#goOn()
  }

  #saveNow(): void {
    this.#cancelNext = undefined
    this.#isSaving = true
    const start = now()
    const saving = this.#save()
    this.#pauseMs = Math.max(SAVE_EVERY_MS, (now() - start) * PAUSE_FACTOR)
    const onSettled = () => {
      this.#isSaving = false
      this.#goOn()
    }
    whenSettled(saving, onSettled, (error) => {
      this.#report(error)
      this.#isChanged = true
      onSettled()
    })
  }

  #goOn(): void {
    if (!this.#isChanged) return
    if (this.#last) this.#save().catch((error) => this.#report(error))
    else this.noteChange()
  }

  async #save(): Promise<void> {
    this.#isChanged = false
    const { snapshot } = this.#last ?? { snapshot: this.#state.read() }
    if (snapshot) await this.#state.save(snapshot)
  }

  #report(error: unknown): void {
    // The bus reports by itself that Redis is away.
    if (!hasCode(error, 'backend_unavailable')) reportOnce(this.#bus, error)
  }
}
