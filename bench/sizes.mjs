/** The size of an entry point or export, bundled alone from `dist`, minified and gzipped. */

import { fileURLToPath } from 'node:url'
import { gzipSync } from 'node:zlib'
import { build } from 'esbuild'

export default {
  section: 'Bundle size (minified, gzipped)',
  sampling: { rounds: 1, warmups: 0, samples: 1 },
  prepare,
  rows: [
    { title: 'Core', unit: 'B', subject: { name: 'index' } },
    ...['EventBus', 'BoundedAsyncQueue', 'isControlFrame'].map((name) => ({
      title: `… only \`${name}\``,
      unit: 'B',
      subject: { name: 'index', exported: `{ ${name} }` },
    })),
    { title: '`./sse`', unit: 'B', subject: { name: 'sse' } },
    { title: '`./last-event-id`', unit: 'B', subject: { name: 'last-event-id' } },
    { title: '`./web`', unit: 'B', subject: { name: 'web' } },
    { title: '`./node`', unit: 'B', subject: { name: 'node' } },
    { title: '`./client`', unit: 'B', subject: { name: 'client' } },
    { title: '`./router`', unit: 'B', subject: { name: 'router' } },
    {
      title: '`createStore` from `./state`',
      unit: 'B',
      subject: { name: 'state', exported: '{ createStore }' },
    },
  ],
}

async function prepare({ name, exported = '*' }) {
  const file = fileURLToPath(new URL(`../dist/${name}.js`, import.meta.url))
  return {
    async sample() {
      const { outputFiles } = await build({
        stdin: { contents: `export ${exported} from ${JSON.stringify(file)}`, resolveDir: '.' },
        bundle: true,
        minify: true,
        format: 'esm',
        target: 'es2022',
        platform: 'neutral',
        external: ['node:*'],
        write: false,
        legalComments: 'none',
        logLevel: 'error',
      })
      return gzipSync(outputFiles[0].contents, { level: 9 }).length
    },
  }
}
