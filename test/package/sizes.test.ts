import { gzipSync } from 'node:zlib'
import { build } from 'esbuild'
import { expect, test } from 'vitest'
import { usePackedProject } from './support/project.ts'

const project = usePackedProject()

/** Bytes of one entry with these exports, bundled alone from the built package, minified and compressed. */
async function bundledSize(entry: string, names = '*'): Promise<number> {
  const { outputFiles } = await build({
    stdin: { contents: `export ${names} from 'resumable-bus${entry}'`, resolveDir: project().directory },
    bundle: true,
    minify: true,
    format: 'esm',
    platform: 'neutral',
    target: 'es2022',
    legalComments: 'none',
    write: false,
  })
  const [output] = outputFiles
  if (output === undefined || output.contents.length === 0)
    throw new Error(`nothing was bundled for "${entry}"`)
  return gzipSync(output.contents, { level: 9 }).length
}

/**
 * What an entry may weigh, and what it weighs at the most today where that is more. The second number rises only for a reason that
 * its commit names. `npm run bench` prints the first one as missed until it is reached.
 */
const LIMITS = [
  // 870 bytes of it are the registry's.
  { entry: '', limit: 4096, today: 7310 },
  { entry: '/sse', limit: 1024, today: 1349 },
  { entry: '/last-event-id', limit: 512 },
  // 1360 bytes of it bring the state of a projection or a function.
  { entry: '/web', limit: 4096, today: 9040 },
  { entry: '/session', limit: 4096, today: 4925 },
  // 1812 bytes of it are the parser's, about 1300 the gate's.
  { entry: '/client', limit: 4096, today: 9545 },
  { entry: '/router', limit: 3072, today: 5260 },
  // Both ends of both wires, and what they stand on: bus, sessions, streams, client. A page takes the client alone.
  { entry: '/acp', limit: 22_665, today: 41_395 },
  // The bus, and 1600 bytes on top of it.
  { entry: '/mcp', limit: 7125, today: 8060 },
]

test('the client of resumable-bus/fetch alone is no larger than 2048 bytes', async () => {
  expect(await bundledSize('/fetch', '{ resumingFetch }')).toBeLessThanOrEqual(2048)
})

test("a browser's resumable-bus/state, with what it needs of the client, is no larger than 9425 bytes", async () => {
  expect(await bundledSize('/state', '{ createStore }')).toBeLessThanOrEqual(9425)
})

test('createStore adds no more than 1190 bytes to a page that has connectBus', async () => {
  const connectBus = "{ connectBus } from 'resumable-bus/client'"
  const alone = await bundledSize('/client', '{ connectBus }')
  const both = await bundledSize('/state', `${connectBus}; export { createStore }`)
  expect(both - alone).toBeLessThanOrEqual(1190)
})

test.each(LIMITS)('resumable-bus$entry is no larger than $limit bytes, or than it was', async (size) => {
  const { entry, limit, today = limit } = size
  expect(await bundledSize(entry)).toBeLessThanOrEqual(today)
})
