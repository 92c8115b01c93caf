/* The JavaScript in `dist`. `scripts/build.mjs` runs this configuration, and adds the declarations. */

import { rmSync } from 'node:fs'
import { defineConfig } from 'tsup'
import entries from './scripts/entries.json'

/**
 * Modules that get a chunk of their own, by being built as entries whose files are then removed. esbuild cannot drop an unused
 * class that has a computed key, such as `[Symbol.dispose]`, but it drops an unused file.
 */
const ownChunks = {
  'own-chunk-bus': 'src/core/bus.ts',
  'own-chunk-event': 'src/core/api/event.ts',
  'own-chunk-errors': 'src/core/api/errors.ts',
  'own-chunk-queue': 'src/core/queue.ts',
  'own-chunk-random': 'src/util/random.ts',
  'own-chunk-registry': 'src/extensions/registry/registry.ts',
}

export default defineConfig({
  entry: { ...entries, ...ownChunks },
  format: ['esm', 'cjs'],
  target: 'es2022',
  platform: 'neutral',
  loader: { '.lua': 'text', '.sql': 'text' },
  external: [/^node:/],
  // The package asks for nothing to be installed: the one parser it stands on is in `client`, with its notice.
  noExternal: ['eventsource-parser'],
  // `node:http` is a name of its own; without the prefix other runtimes look for a package.
  removeNodeProtocol: false,
  // Shared modules stay shared in both formats, so that the JSON kept with an event is found by every entry.
  splitting: true,
  clean: true,
  async onSuccess() {
    for (const name of Object.keys(ownChunks)) {
      // The demos build only one format.
      for (const extension of ['js', 'cjs']) rmSync(`dist/${name}.${extension}`, { force: true })
    }
  },
  // Rollup writes the CommonJS: without it, `??` and `?.` become calls of helpers with a closure each.
  treeshake: true,
})
