/* Checks the built site. VitePress itself checks neither anchors nor the sidebar. */

import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { join, sep } from 'node:path'

const ORIGIN = 'http://site.invalid'

/** Lists each link, image or anchor of the site's HTML that leads nowhere, as `page: link`. */
export function deadLinksIn(folder, base) {
  const files = readdirSync(folder, { recursive: true }).filter((file) => file.endsWith('.html'))
  const pages = new Map(
    files.map((file) => [file.replaceAll(sep, '/'), readFileSync(join(folder, file), 'utf8')]),
  )

  function isDead(page, link) {
    const { origin, pathname, hash } = new URL(link, ORIGIN + base + page)
    if (origin !== ORIGIN) return false
    if (!pathname.startsWith(base)) return true
    const file = decodeURIComponent(pathname.replace(/\/$/, '/index.html').slice(base.length))
    if (!existsSync(join(folder, file))) return true
    return hash !== '' && !pages.get(file)?.includes(` id="${decodeURIComponent(hash.slice(1))}"`)
  }

  return [...pages].flatMap(([page, html]) =>
    [...html.matchAll(/<(?:a|img|link|script)\b[^>]*? (?:href|src)="([^"]*)"/g)]
      .filter(([, link]) => isDead(page, link))
      .map(([, link]) => `${page}: ${link}`),
  )
}
