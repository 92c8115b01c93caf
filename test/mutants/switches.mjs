/* What the code of `withSwitches` calls. */

const now = performance.now.bind(performance)

class Switches {
  /** The changes that would have made a difference. */
  reached = new Set()
  #active
  #deadline = Infinity
  #hits = 0

  /** Switches one change on, or none. */
  select(id, limitMs) {
    this.#active = id
    this.#deadline = now() + limitMs
  }

  isOn(id) {
    this.reached?.add(id)
    if (id !== this.#active) return false
    // No timer can end a synchronous loop.
    if (++this.#hits % 1024 === 0 && now() > this.#deadline) {
      this.#active = undefined
      throw new Error('the change causes an endless loop')
    }
    return true
  }

  /** A call, since a statement must not begin with a parenthesis. */
  pass(value) {
    return value
  }

  choose(id, value, changed) {
    const isSame = typeof changed === 'boolean' ? Boolean(value) === changed : Object.is(value, changed)
    return !isSame && this.isOn(id) ? changed : value
  }

  apply(id, left, right, operation, changed) {
    const isNeeded = this.reached || id === this.#active
    const value = operation(left, right)
    return isNeeded ? this.choose(id, value, changed(left, right)) : value
  }
}

export const switches = new Switches()
globalThis.mutants = switches
