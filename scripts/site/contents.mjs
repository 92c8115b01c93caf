/* The sidebar and `llms.txt`, both from the table of pages in docs/README.md. */

import { readFileSync } from 'node:fs'
import { join, posix } from 'node:path'
import { pageOf, ROOT } from './pages.mjs'

export function readSidebar() {
  const manual = readFileSync(join(ROOT, 'docs/README.md'), 'utf8')
  const rows = /^\| Folder \| Pages \|\n.*\n((?:\|.*\n)+)/m.exec(manual)?.[1]
  if (!rows) throw new Error('docs/README.md has no table with the columns Folder and Pages')
  const groups = [...rows.matchAll(/^\| (.+?) \| (.+) \|$/gm)].map(([, text, links]) => ({
    text,
    // VitePress opens the group of the current page.
    collapsed: true,
    items: [...links.matchAll(/\[(.+?)\]\((.+?)\)/g)].map(([, text, link]) => ({
      text,
      link: `/${pageOf(posix.join('docs', link))}`,
    })),
  }))
  groups[0].items.unshift(
    { text: 'Overview', link: '/index.md' },
    { text: 'Reading paths', link: '/docs/index.md' },
  )
  return groups
}

/** See https://llmstxt.org. */
export function llmsText({ title, description, base }) {
  const sections = readSidebar().map(
    ({ text, items }) =>
      `## ${text}\n\n${items.map(({ text, link }) => `- [${text}](${base}${link.slice(1)})\n`).join('')}`,
  )
  return [`# ${title}\n\n> ${description}\n`, ...sections].join('\n')
}
