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

/** One loose budget for each import that a page makes. It catches a server module in the bundle, not a few bytes of growth. */
const BUDGETS = [
  { entry: '', names: '*', bytes: 10_500 },
  { entry: '/client', names: '*', bytes: 17_500 },
  { entry: '/state', names: '{ createStore }', bytes: 15_000 },
  { entry: '/fetch', names: '{ resumingFetch }', bytes: 9000 },
  { entry: '/router', names: '*', bytes: 7500 },
  { entry: '/acp', names: '{ createAcpHttpStream, createAcpWebSocketStream }', bytes: 23_000 },
]

test.each(BUDGETS)(
  '$names of resumable-bus$entry stays within $bytes bytes',
  async ({ entry, names, bytes }) => {
    expect(await bundledSize(entry, names)).toBeLessThanOrEqual(bytes)
  },
)
