/**
 * A stored handler and the job queues that it is compared with, behind one interface. Each is imported only by its own contender.
 *
 * @typedef {object} JobQueue
 * @property {(jobs: object[]) => Promise<unknown>} add
 * @property {(concurrency: number, onJob: (job: object) => void) => Promise<() => Promise<unknown>>} work Resolves with a function
 *   that stops the worker, once its finished jobs are recorded.
 */
import { handleEvents } from '../../dist/router.js'
import { fail } from './tools.mjs'

const NAME = 'mails'

/** @returns {Promise<JobQueue>} */
export async function openStoredHandler({ backend, url }) {
  const createBus = await backend.connect(url)
  const bus = await createBus(NAME)
  async function work(concurrency, onJob) {
    const options = { type: 'job', storeAs: NAME, lastEventId: 0, concurrency, onError: fail, onGap: fail }
    return handleEvents(bus, options, async ({ data }) => onJob(data)).close
  }
  // The log holds a backlog only for a name that it knows.
  const stop = await work(1, fail)
  await stop()
  return { add: (jobs) => Promise.all(jobs.map((data) => bus.publish({ type: 'job', data }))), work }
}

/** @returns {Promise<JobQueue>} */
export async function openPgBoss({ url, optionsFor }) {
  const { PgBoss } = await import('pg-boss')
  const boss = await new PgBoss(url).on('error', fail).start()
  await boss.createQueue(NAME)
  return {
    add: (jobs) =>
      boss.insert(
        NAME,
        jobs.map((data) => ({ data })),
      ),
    async work(concurrency, onJob) {
      await boss.work(NAME, optionsFor(concurrency), async (jobs) => {
        for (const { data } of jobs) onJob(data)
      })
      return () => boss.offWork(NAME, { wait: true })
    },
  }
}

/** @returns {Promise<JobQueue>} */
export async function openBullMq({ url, jobOptions }) {
  const bullMq = await import('bullmq')
  const isPostgres = url.startsWith('postgres:')
  const { Queue, Worker } = isPostgres ? bullMq.withBackend(bullMq.createPostgresBackend) : bullMq
  const connection = isPostgres ? { connectionString: url, migrate: true } : { url }
  const queue = new Queue(NAME, { connection, defaultJobOptions: jobOptions }).on('error', fail)
  return {
    add: (jobs) => queue.addBulk(jobs.map((data) => ({ name: 'job', data }))),
    async work(concurrency, onJob) {
      const worker = new Worker(NAME, async ({ data }) => onJob(data), { connection, concurrency })
      worker.on('error', fail)
      return () => worker.close()
    },
  }
}
