import { createFinalizer, type Weak, weakly } from './weak.ts'

/** A map that does not keep its values alive. Each has a summary, which can be read without delaying its collection. */
export class WeakValues<Value extends object, Summary = void> {
  readonly #entries = new Map<string, { readonly value: Weak<Value>; readonly summary: Summary }>()
  readonly #finalizer = createFinalizer((key: string) => this.#entries.delete(key))

  get(key: string): Value | undefined {
    return this.#entries.get(key)?.value.deref()
  }

  set(key: string, value: Value, summary: Summary): void {
    this.delete(key)
    const entry = { value: weakly(value), summary }
    this.#entries.set(key, entry)
    this.#finalizer?.register(value, key, entry)
  }

  delete(key: string): void {
    const entry = this.#entries.get(key)
    if (entry) this.#finalizer?.unregister(entry)
    this.#entries.delete(key)
  }

  summaries(): Summary[] {
    return Array.from(this.#entries.values(), ({ summary }) => summary)
  }

  /** The values that are still alive. */
  values(): Value[] {
    return [...this.#entries.keys()].flatMap((key) => this.get(key) ?? [])
  }
}
