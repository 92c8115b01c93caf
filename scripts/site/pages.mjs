/*
 * Writes the Markdown that VitePress reads: the README and every file that can be reached from it by links. A linked source file
 * becomes a page that shows it. The repository's own pages stay as GitHub and the package need them.
 */

import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join, posix } from 'node:path'
import { fileURLToPath } from 'node:url'

export const ROOT = fileURLToPath(new URL('../..', import.meta.url))
export const PAGES = fileURLToPath(new URL('pages', import.meta.url))

const IMAGE = /\.(png|svg)$/
const FENCE = /^( *`{3,}).*\n[\s\S]*?^\1$/gm
const RELATIVE_LINK = /(?<=\]\()(?![a-z]+:)[^)#\s]+/g
/** Directives for the manual's tests. */
const COMMENT_LINE = /^ *<!--.*-->$/gm

/** The path of a repository file among the pages. */
export function pageOf(file) {
  // Static hosts hide folders that start with a dot, and VitePress takes `index.html` or `[id]` in a name for a route.
  const { dir, base } = posix.parse(file.replace(/^\./, ''))
  if (base === 'README.md') return posix.join(dir, 'index.md')
  return posix.join(dir, base.endsWith('.md') || IMAGE.test(base) ? base : `${base.replace(/\W/g, '-')}.md`)
}

/** Returns the repository files that the site has. Throws for a link to a missing file. */
export function writePages() {
  const files = new Set(['README.md'])
  for (const file of files) {
    const linkTo = (link) => {
      const target = posix.join(posix.dirname(file), decodeURIComponent(link))
      if (!existsSync(join(ROOT, target))) throw new Error(`dead link: ${file}: ${link}`)
      files.add(target)
      return posix.relative(posix.dirname(pageOf(file)), pageOf(target))
    }
    const content = readFileSync(join(ROOT, file))
    if (IMAGE.test(file)) write(file, content)
    else
      write(file, file.endsWith('.md') ? markdownPage(`${content}`, linkTo) : sourcePage(file, `${content}`))
  }
  return [...files]
}

function markdownPage(text, linkTo) {
  const prose = (part) => part.replace(COMMENT_LINE, '').replace(RELATIVE_LINK, linkTo)
  let page = ''
  let end = 0
  for (const { 0: fence, index } of text.matchAll(FENCE)) {
    page += prose(text.slice(end, index)) + fence
    end = index + fence.length
  }
  return page + prose(text.slice(end))
}

function sourcePage(file, code) {
  const fence = '`'.repeat(6)
  const language = posix.extname(file).slice(1).replace('mjs', 'js')
  return `# \`${posix.basename(file)}\`\n\nThis is \`${file}\`.\n\n${fence}${language}\n${code}${fence}\n`
}

/** Skips an unchanged file, which the development server would reload. */
function write(file, content) {
  const path = join(PAGES, pageOf(file))
  if (existsSync(path) && readFileSync(path).equals(Buffer.from(content))) return
  mkdirSync(dirname(path), { recursive: true })
  writeFileSync(path, content)
}
