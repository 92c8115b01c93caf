/* The settings with which docs/guides/acp.md starts each agent in a mode that asks, taken from that page. */

import { execFileSync } from 'node:child_process'
import { join } from 'node:path'
import { printedWith, textOfPage } from '../support/manual/printed.ts'

export interface StartSetting {
  readonly args?: readonly string[]
  readonly env?: Record<string, string>
  /** Files to create, by their paths relative to the home directory. */
  readonly files?: Record<string, string | object>
}

const GUIDE = 'guides/acp.md'

/** The code spans of the agent's cell in the table of "A mode that asks". */
function printedSpans(name: string): string[] {
  const page = textOfPage(GUIDE)
  const cell = new RegExp(`^\\|[^|]*${name}[^|]*\\|([^|]*)`, 'im').exec(page)?.[1] ?? ''
  return [...cell.matchAll(/`([^`]+)`/g)].map(([, code]) => code as string)
}

/** For Claude, runs the commands of the guide's first step in `home`. */
export function printedSetting(name: string, home: string): StartSetting {
  const sh = (script: string) =>
    execFileSync('sh', ['-ec', script], {
      env: { HOME: home, PATH: process.env.PATH },
      encoding: 'utf8',
    }).trim()
  if (name === 'claude') {
    const start = printedWith(GUIDE, 'node server.mjs').replace(
      'node server.mjs',
      'printenv CLAUDE_CONFIG_DIR',
    )
    return { env: { CLAUDE_CONFIG_DIR: sh(printedWith(GUIDE, 'mkdir ~') + start) } }
  }
  const args: string[] = []
  const env: Record<string, string> = {}
  const files: Record<string, string> = {}
  const file = 'printed-setting.json'
  for (const span of printedSpans(name)) {
    const [variable = '', value] = span.split('=')
    if (span.startsWith('--')) args.push(...span.split(' '))
    else if (span.startsWith('{')) files[file] = span
    else env[variable] = value === undefined ? join(home, file) : sh(`${span} printenv ${variable}`)
  }
  return { args, env, files }
}

/** Claude's setting as a file of the project, which keeps the user's own conversations. */
export function printedProjectSetting(cwd: string): StartSetting {
  const [settings = '', , path = ''] = printedSpans('claude')
  return { files: { [join(cwd, path)]: settings } }
}
