/* The settings with which docs/guides/acp.md starts each agent in a mode that asks, taken from that page. */

import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { printedWith } from '../support/manual/printed.ts'

export interface StartSetting {
  readonly args?: readonly string[]
  readonly env?: Record<string, string>
}

const GUIDE = 'guides/acp.md'

/** For Claude, runs the guide's commands in `home`. Undefined for an agent that the guide does not list. */
export function printedSetting(name: string, home: string): StartSetting | undefined {
  if (name === 'claude') {
    const start = printedWith(GUIDE, 'node server.mjs')
    const script =
      printedWith(GUIDE, 'mkdir ~') + start.replace('node server.mjs', 'printenv CLAUDE_CONFIG_DIR')
    const env = { HOME: home, PATH: process.env.PATH }
    return {
      env: { CLAUDE_CONFIG_DIR: execFileSync('sh', ['-ec', script], { env, encoding: 'utf8' }).trim() },
    }
  }
  const page = readFileSync(new URL(`../../docs/${GUIDE}`, import.meta.url), 'utf8')
  const setting = new RegExp(`^\\|[^|]*${name}[^|]*\\| \`(.+?)\``, 'im').exec(page)?.[1]
  if (setting === undefined) return undefined
  return setting.startsWith('--')
    ? { args: setting.split(' ') }
    : { env: Object.fromEntries([setting.split('=')]) }
}
