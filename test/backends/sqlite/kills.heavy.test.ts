import { expect, test } from 'vitest'
import { connectBus } from '../../../src/client/index.ts'
import { Program } from '../../support/programs.ts'
import { TestFile } from '../../support/sqlite/bus.ts'
import { until } from '../../support/until.ts'

/** How often the process is killed; `KILLS=300` for a long run. */
const KILLS = Number(process.env.KILLS ?? 3)
const CLIENTS = 3

interface Started {
  readonly port: number
  readonly epoch: string
  readonly head: number
}

test(
  `killed ${KILLS} times while it publishes, a process loses nothing that anybody has seen, and clients do not notice`,
  async () => {
    const file = TestFile.forTest()
    /** The last id that a caller of `publish` has seen. */
    let published = 0
    const start = async (port?: number) => {
      const program = await Program.start(
        'backends/sqlite/programs/publisher.ts',
        file.path,
        ...(port ? [`${port}`] : []),
      )
      const started = await program.said<Started>()
      program.onMessage((message) => {
        published = Math.max(published, (message as { published: number }).published)
      })
      return { program, ...started }
    }

    let server = await start()
    const { port, epoch } = server
    const clients = Array.from({ length: CLIENTS }, () => {
      const stream = connectBus(`http://127.0.0.1:${port}/`, { maxRetryMs: 50 })
      const client = { seen: 0, wrong: [] as unknown[], stream }
      void (async () => {
        for await (const frame of client.stream) {
          // The first event is whichever came after the subscription.
          if (frame.id !== undefined && (client.seen === 0 || frame.id === client.seen + 1))
            client.seen = frame.id
          else if (frame.id !== undefined || frame.type === 'state_resync_required') client.wrong.push(frame)
        }
      })()
      return client
    })

    await until(() => clients.every(({ seen }) => seen > 0), 'every client to connect', 30_000)
    for (let kill = 0; kill < KILLS; kill++) {
      const goal = server.head + Math.random() * 500
      await until(() => published > goal, 'the process to publish', 30_000)
      server.program.kill()
      await server.program.over
      const seen = Math.max(published, ...clients.map((client) => client.seen))
      server = await start(port)
      expect(server.epoch).toBe(epoch)
      expect(server.head).toBeGreaterThanOrEqual(seen)
    }
    // Only the last process has this event.
    const goal = server.head + 1
    await until(
      () => clients.every(({ seen }) => seen >= goal),
      `every client to have ${goal} events`,
      30_000,
    )
    expect(clients.map(({ wrong }) => wrong)).toEqual(clients.map(() => []))
    for (const { stream } of clients) stream.close()
  },
  60_000 + KILLS * 5000,
)
