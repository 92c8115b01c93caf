import { expect, onTestFinished, test, vi } from 'vitest'
import { connectChannels, connectSse } from '../../../src/client/index.ts'
import { range } from '../../support/bus/frames.ts'
import { Program } from '../../support/programs.ts'
import { pause } from '../../support/until.ts'

/** Takes a break after every megabyte, so that the server is always ahead. */
async function slowFetch(url: string, init: RequestInit): Promise<Response> {
  const response = await fetch(url, init)
  let bytes = 0
  const slowly = new TransformStream<Uint8Array, Uint8Array>({
    async transform(chunk, controller) {
      controller.enqueue(chunk)
      bytes += chunk.length
      if (bytes < 2 ** 20) return
      bytes = 0
      await pause(2)
    },
  })
  return new Response(response.body?.pipeThrough(slowly), response)
}

// Each case moves 500 MB, so they cover every pair of backend, load and way of reading, and not every combination.
test.each([
  ['memory', 'snapshots', 'streamed to a slow reader'],
  ['memory', 'replays', 'polled'],
  ['log', 'snapshots', 'polled'],
  ['log', 'replays', 'streamed to a slow reader'],
  ['log', 'replays', 'polled'],
])(
  'with a heap of 128 MB, 1,000 channels of 500 KB all arrive (%s, %s, %s)',
  async (backend, load, way) => {
    vi.stubEnv('NODE_OPTIONS', '--max-old-space-size=128')
    onTestFinished(() => void vi.unstubAllEnvs())
    const server = await Program.start('server/node/channel-memory-server.ts', backend, load)
    const options = way === 'polled' ? { longPolling: true } : { fetch: slowFetch }
    const events = connectChannels(`http://127.0.0.1:${await server.said()}/`, { ...options, maxRetries: 0 })
    onTestFinished(events.close)
    const streams = range(1, 1000).map((n) =>
      connectSse(events.channel(`${n}`), { lastEventId: load === 'replays' ? 0 : undefined }),
    )
    const sizes = streams.map(async (stream) => {
      let size = 0
      // Not `for await`: leaving the loop would change the list of channels.
      for (
        let { value } = await stream.next();
        value?.event !== 'replay_complete';
        { value } = await stream.next()
      ) {
        size += (value as { data: string }).data.length
      }
      return Math.round(size / 100_000)
    })
    expect(await Promise.all(sizes)).toEqual(Array(1000).fill(5))
  },
  120_000,
)
