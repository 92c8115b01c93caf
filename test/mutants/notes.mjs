/* The files through which the test processes and their parent talk. They are written synchronously, since a change can crash a process. */

import {
  appendFileSync,
  closeSync,
  openSync,
  readdirSync,
  readFileSync,
  readSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'

export class Notes {
  #folder
  /** By list, how far it was read. */
  #offsets = new Map()
  #detected = new Map()
  #buffer = Buffer.alloc(2 ** 20)

  constructor(folder) {
    this.#folder = folder
  }

  add(list, note) {
    appendFileSync(join(this.#folder, list), `${JSON.stringify(note)}\n`)
  }

  /** The notes that were added since the last call. */
  *news(list) {
    const file = openSync(join(this.#folder, list), 'a+')
    for (;;) {
      const offset = this.#offsets.get(list) ?? 0
      const read = this.#buffer.subarray(0, readSync(file, this.#buffer, { position: offset }))
      const lines = read.subarray(0, read.lastIndexOf('\n') + 1)
      if (lines.length === 0) return closeSync(file)
      this.#offsets.set(list, offset + lines.length)
      yield* JSON.parse(`[${`${lines}`.trimEnd().replaceAll('\n', ',')}]`)
    }
  }

  /** By change, the test that has detected it. */
  get detected() {
    for (const { mutant, by } of this.news('detected')) this.#detected.set(mutant, by)
    return this.#detected
  }

  /** By test ID, `{ ms, mutants }`. A file without a plan is surveyed. */
  setPlan(path, plan) {
    writeFileSync(this.#planPath(path), JSON.stringify(plan))
  }

  planOf(path) {
    return readJson(this.#planPath(path))
  }

  /** What this process is running. It stays if the process crashes. */
  setRunning(run) {
    const path = join(this.#folder, `${process.pid}.running`)
    if (run) writeFileSync(path, JSON.stringify({ ...run, pid: process.pid }))
    else rmSync(path, { force: true })
  }

  /** With `take`, they are not returned again. */
  running({ take = false } = {}) {
    const paths = readdirSync(this.#folder)
      .filter((name) => name.endsWith('.running'))
      .map((name) => join(this.#folder, name))
    const runs = paths.flatMap((path) => readJson(path) ?? [])
    if (take) for (const path of paths) rmSync(path)
    return runs
  }

  #planPath(path) {
    return join(this.#folder, `${encodeURIComponent(path.split('/test/').at(-1))}.plan`)
  }
}

function readJson(path) {
  try {
    return JSON.parse(readFileSync(path, 'utf8'))
  } catch {
    return undefined
  }
}
