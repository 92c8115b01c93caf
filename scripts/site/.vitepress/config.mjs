import { cpSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { slug } from 'github-slugger'
import { defineConfig } from 'vitepress'
import { llmsText, readSidebar } from '../contents.mjs'
import { development } from '../development.mjs'
import { PAGES, ROOT, writePages } from '../pages.mjs'
import { miniSearch } from '../search.mjs'
import { tableCards } from '../table-cards.mjs'

const { name, description } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8'))

rmSync(PAGES, { recursive: true, force: true })
writePages()

export default defineConfig({
  title: name,
  description,
  srcDir: PAGES,
  // Without an icon, browsers request /favicon.ico, outside the base.
  head: [['link', { rel: 'icon', href: 'data:,' }]],
  // Otherwise, every page would embed the sidebar and the hashes of all pages.
  metaChunk: true,
  ignoreDeadLinks: 'localhostLinks',
  markdown: {
    anchor: { slugify: slug },
    // On GitHub, braces are text.
    attrs: { disable: true },
    config(md) {
      md.use(tableCards)
      // Vue would drop a line break between two inline elements.
      md.renderer.rules.softbreak = () => ' '
      for (const rule of ['text', 'code_inline']) {
        const render = md.renderer.rules[rule]
        md.renderer.rules[rule] = (...args) => render(...args).replaceAll('{{', '{<!---->{')
      }
    },
  },
  themeConfig: {
    nav: [
      { text: 'Manual', link: '/docs/' },
      { text: 'Reference', link: '/docs/reference/core', activeMatch: '/docs/reference/' },
      { text: 'Changelog', link: '/CHANGELOG' },
      // VitePress adds the base only to the links of pages.
      { text: 'llms.txt', link: `${process.env.SITE_BASE}llms.txt` },
    ],
    sidebar: readSidebar(),
    outline: [2, 3],
    search: { provider: 'local', options: { miniSearch, detailedView: true } },
  },
  // The search index is one large chunk, which loads only when someone searches.
  vite: { plugins: [development], build: { chunkSizeWarningLimit: 2000 } },
  buildEnd({ outDir, site }) {
    cpSync(PAGES, outDir, { recursive: true })
    writeFileSync(join(outDir, 'llms.txt'), llmsText(site))
  },
})
