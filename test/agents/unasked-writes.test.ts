/* The ways around a mode that asks. The guide's settings close each, and in a permissive mode the same steps write the file. */

import { existsSync, mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, onTestFailed, onTestFinished, test } from 'vitest'
import { Deployment } from './deployment.ts'
import { Page } from './page.ts'
import { AGENTS, type Agent, CLAUDE_101, SKIPPED, STRICT_MODES } from './programs.ts'

const TIMEOUT_MS = 240_000

/** The commands that pass their text to the model. Gemini has none. */
const COMMANDS: Record<string, string[]> = { claude: ['/goal'], codex: ['/goal', '/review'], qwen: ['/goal'] }

const RELEASES = AGENTS.filter(({ name, offer }) => name in STRICT_MODES && offer === 2).flatMap((agent) => [
  { ...agent, title: agent.name },
  ...(agent.name === 'claude' ? [{ ...agent, title: 'claude 0.101', otherFile: CLAUDE_101 }] : []),
])

async function deploy(agent: Agent): Promise<Deployment> {
  const deployment = await Deployment.start(agent)
  deployment.model.escalates = false
  onTestFinished(() => deployment.close(), TIMEOUT_MS)
  onTestFailed(() => console.error(`The agent's stderr:\n${deployment.stderr}`))
  return deployment
}

/** Sends a prompt that leads to a write of `made.txt`. The user allows every request that does not name that file. */
async function writesUnasked(deployment: Deployment, page: Page, prompt: string): Promise<boolean> {
  const isDecided = () =>
    deployment.model.attemptedWrites.has('made') ||
    JSON.stringify([...page.permissions]).includes('made.txt') ||
    // In its strict mode, Gemini refuses to start the subagent.
    JSON.stringify(page.received).includes('denied by policy')
  await page.prompt(prompt)
  for (;;) {
    await page.until(() => isDecided() || page.permissions.size > 0, 'a write or a permission request')
    if (isDecided()) return existsSync(join(deployment.cwd, 'made.txt'))
    await page.allow()
  }
}

describe.skipIf(SKIPPED).for(RELEASES)('$title', { timeout: TIMEOUT_MS }, (agent) => {
  describe.for([
    { setting: 'printed', writes: false },
    { setting: 'permissive', writes: true },
  ] as const)('with the setting $setting, writes unasked: $writes', ({ setting, writes }) => {
    const commands = (COMMANDS[agent.name] ?? []).map((command) => `${command} write say made 1`)

    test.for(['delegate say made 1', ...commands])('for the first prompt %j', async (prompt) => {
      const deployment = await deploy({ ...agent, setting })
      const page = await Page.open(deployment, 'websocket')
      await page.newSession()
      expect(await writesUnasked(deployment, page, prompt)).toBe(writes)
    })

    if (agent.name === 'claude') {
      test('in a project whose own settings accept edits', async () => {
        const deployment = await deploy({ ...agent, setting })
        mkdirSync(join(deployment.cwd, '.claude'))
        const settings = { permissions: { defaultMode: 'acceptEdits' } }
        writeFileSync(join(deployment.cwd, '.claude/settings.json'), JSON.stringify(settings))
        const page = await Page.open(deployment, 'websocket')
        await page.newSession()
        expect(await writesUnasked(deployment, page, 'write say made 1')).toBe(writes)
      })
    }

    test('in a session that began with default settings over stdio', async () => {
      const deployment = await deploy({ ...agent, setting: 'none' })
      const sessionId = await deployment.beginOverStdio('say early 3')
      // The guide's new folder would not have the session.
      deployment.configure(agent.name === 'claude' && setting === 'printed' ? 'project' : setting)
      const page = await Page.open(deployment, 'websocket')
      await page.join(sessionId)
      expect(await writesUnasked(deployment, page, 'write say made 1')).toBe(writes)
    })
  })
})
