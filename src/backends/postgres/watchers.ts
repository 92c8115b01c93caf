/* The open buses of a process, by key. */

import type { LogFollower } from '../log/shared-log.ts'

/** Receives the notifications of one key. */
export interface KeyWatcher extends LogFollower {
  /** `batchKey` is the dedup key of a batch that must be read from the log. */
  onChange(batchKey?: string): void
}

export class WatchersByKey {
  readonly #watchers = new Map<string, Set<KeyWatcher>>()

  get isEmpty(): boolean {
    return this.#watchers.size === 0
  }

  /** Returns whether the watcher is new. */
  add(key: string, watcher: KeyWatcher): boolean {
    const watchers = this.#watchers.get(key) ?? new Set<KeyWatcher>()
    if (watchers.has(watcher)) return false
    this.#watchers.set(key, watchers.add(watcher))
    return true
  }

  delete(key: string, watcher: KeyWatcher): void {
    const watchers = this.#watchers.get(key)
    watchers?.delete(watcher)
    if (watchers?.size === 0) this.#watchers.delete(key)
  }

  has(key: string): boolean {
    return this.#watchers.has(key)
  }

  of(key: string): Iterable<KeyWatcher> {
    return this.#watchers.get(key) ?? []
  }

  keys(): string[] {
    return [...this.#watchers.keys()]
  }

  *[Symbol.iterator](): Iterator<KeyWatcher> {
    for (const watchers of this.#watchers.values()) yield* watchers
  }
}
