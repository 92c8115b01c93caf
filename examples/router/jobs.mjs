/**
 * A job system on one bus. Clients publish commands. A worker accepts or rejects each with a reply on the job's path, and
 * publishes the job's progress. Clients and workers have no reference to each other: they find their events by pattern.
 *
 *   commands.start, commands.cancel   from the client
 *   accepted, rejected                from the worker, at once
 *   progress, done                    from the worker, while it works
 *
 * The `path` of every event names the job.
 */
import { AwaitService, handleEvents, startRouter } from 'resumable-bus/router'

/** Starts a worker. `steps` are its abilities by name: functions that get the job's path and return a promise. */
export function startWorker(bus, steps) {
  const answer = (path, type, data) => bus.publish({ system: 'jobs', type, path, data })
  const running = new Map()

  return startRouter(bus, {
    handlers: [
      {
        // One handler for both commands. With two, a cancel could overtake its start.
        pattern: { system: 'jobs', type: 'commands.(start|cancel)' },
        handle: (event) => (event.type === 'commands.start' ? start(event) : cancel(event)),
      },
    ],
    onError: (error, { event, pattern }) => console.error('a handler failed', pattern, event?.id, error),
  })

  function start({ path, data }) {
    if (running.has(path)) return answer(path, 'rejected', new Error(`${path} is running`))
    const unknown = data.steps.find((name) => !Object.hasOwn(steps, name))
    if (unknown !== undefined) return answer(path, 'rejected', new Error(`unknown step: ${unknown}`))
    const job = new AbortController()
    running.set(path, job)
    answer(path, 'accepted')
    // Not awaited, so that the next command does not wait for this job.
    void run(path, data.steps, job.signal)
  }

  function cancel({ path }) {
    const job = running.get(path)
    if (job === undefined) return answer(path, 'rejected', new Error(`${path} is not running`))
    job.abort()
    answer(path, 'accepted')
  }

  async function run(path, names, signal) {
    for (const [at, name] of names.entries()) {
      if (signal.aborted) break
      await steps[name](path)
      answer(path, 'progress', { step: name, done: at + 1, of: names.length })
    }
    running.delete(path)
    answer(path, 'done', { cancelled: signal.aborted })
  }
}

/** Starts and cancels jobs. Its methods reject with the worker's reason, or when nobody answers. */
export class JobClient {
  #bus
  #replies
  #jobs = 0
  /** By path, the ID of the event that accepted its last start. Earlier results on that path belong to other jobs. */
  #acceptedIds = new Map()

  constructor(bus) {
    this.#bus = bus
    this.#replies = new AwaitService(bus)
  }

  /** Starts a job, and calls back with its progress. Resolves to its path when it was accepted. */
  async start(names, onProgress) {
    const path = `job.${++this.#jobs}`
    // Before the command, so that no progress is missed.
    const progress = handleEvents(
      this.#bus,
      { system: 'jobs', type: '(progress|done)', path, onError: console.error },
      async (event, { close }) => {
        onProgress(event)
        if (event.type === 'done') await close()
      },
    )
    try {
      await this.command('start', path, { steps: names })
      return path
    } catch (error) {
      await progress.close()
      throw error
    }
  }

  /** Publishes a command and waits for the reply. The wait is prepared first, so that no reply comes too early. */
  async command(name, path, data) {
    const reply = this.#replies.prepare({
      system: 'jobs',
      type: '(accepted|rejected)',
      path,
    })
    this.#bus.publish({ system: 'jobs', type: `commands.${name}`, path, data })
    const { accepted, error, event } = await reply.wait()
    if (!accepted) throw error ?? new Error(`${name} was rejected`)
    if (name === 'start') this.#noteStart(path, event.id)
  }

  #noteStart(path, id) {
    this.#acceptedIds.delete(path) // keeps the map in the order of the IDs
    this.#acceptedIds.set(path, id)
    // Once the bus has dropped a start, it has no earlier result either.
    for (const [oldPath, oldId] of this.#acceptedIds) {
      if (oldId >= this.#bus.earliestAvailableId) break
      this.#acceptedIds.delete(oldPath)
    }
  }

  /** Resolves with the result of a job. `since` also finds a result that has already been published. */
  async finished(path) {
    const since = this.#acceptedIds.get(path) ?? 0
    const { event } = await this.#replies.await({ system: 'jobs', type: 'done', path, since })
    return event.data
  }

  stop() {
    this.#replies.stop()
  }
}
