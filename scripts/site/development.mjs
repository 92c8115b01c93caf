/* What `npm run site` needs beyond VitePress's own server. The sidebar and the search index change only at a restart. */

import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { llmsText } from './contents.mjs'
import { PAGES, pageOf, ROOT, writePages } from './pages.mjs'

export const development = {
  name: 'development',
  configureServer({ watcher, middlewares, config }) {
    let files = []
    function follow() {
      try {
        files = writePages()
        watcher.add(files.map((file) => join(ROOT, file)))
      } catch (error) {
        console.error(error.message)
      }
    }
    follow()
    watcher.on('change', (path) => path.startsWith(PAGES) || follow())

    // VitePress's own requests for a page's module have a query.
    middlewares.use((req, res, next) => {
      const path = req.url.slice(config.base.length)
      const send = (text) => res.setHeader('content-type', 'text/plain; charset=utf-8').end(text)
      if (path === 'llms.txt') send(llmsText(config.vitepress.site))
      else if (path.endsWith('.md') && files.map(pageOf).includes(path)) send(readFileSync(join(PAGES, path)))
      else next()
    })
  },
}
