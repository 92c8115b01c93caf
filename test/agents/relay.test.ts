/* An editor kills the guide's relay and starts a new one, with real agents behind the bridge. */

import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { beforeAll, describe, expect, onTestFailed, onTestFinished, test } from 'vitest'
import type { AcpBridgeOptions } from '../../src/integrations/acp/index.ts'
import { copyPrograms, link, usePackedProject } from '../package/support/project.ts'
import { Deployment, WAIT_MS } from './deployment.ts'
import { Editor } from './editor.ts'
import { words } from './model.ts'
import { AGENTS, type Agent, SKIPPED } from './programs.ts'

const TIMEOUT_MS = 240_000
const TWELVE_HOURS = 12 * 60 * 60 * 1000

/** From docs/guides/acp-sessions.md. */
const FOR_EDITORS: Partial<AcpBridgeOptions> = {
  sessionGraceMs: TWELVE_HOURS,
  connectionGraceMs: TWELVE_HOURS,
  agentGraceMs: TWELVE_HOURS,
  ringSize: 100_000,
  limits: { maxRingBytes: 32 * 1024 * 1024 },
}

/** On version 1, Codex says in its reply that it does not know the mock model. */
const MODEL_WARNING = /^Warning: Model metadata .*\n\n/

const project = usePackedProject()

beforeAll(async () => {
  await link(project(), '@agentclientprotocol/sdk')
  await copyPrograms(project(), 'examples/recipes/acp')
})

function scenarios(agent: Agent): void {
  test.for([
    { when: 'while idle', chats: ['cat'] },
    { when: 'with two chats', chats: ['cat', 'dog'] },
    { when: 'during a permission request', chats: ['cat'], needsPermission: true },
  ])('continues after the relay is killed $when', async ({ chats, needsPermission }) => {
    const deployment = await Deployment.start(agent, FOR_EDITORS)
    onTestFinished(() => deployment.close(), TIMEOUT_MS)
    onTestFailed(() => console.error(`The agent's stderr:\n${deployment.stderr}`))

    const before = await Editor.start(deployment, project().directory)
    const sessions = new Map<string, string>()
    for (const name of chats) {
      const sessionId = await before.newSession()
      sessions.set(name, sessionId)
      await before.runTurn(sessionId, `say ${name} 3`)
      if (needsPermission) await before.runUntilPermission(sessionId, 'touch say unapproved 3')
    }
    await before.kill()

    const after = await Editor.start(deployment, project().directory)
    // An editor restores all of its chats at once.
    await Promise.all(
      [...sessions].map(async ([name, sessionId]) => {
        const { conversation } = await after.load(sessionId)
        // Each agent stores an interrupted turn in its own way.
        expect(needsPermission ? conversation.slice(0, 2) : conversation).toEqual([
          { role: 'user', text: `say ${name} 3` },
          { role: 'agent', text: words(name, 3) },
        ])
      }),
    )
    for (const [name, sessionId] of sessions) {
      const { reply, stopReason } = await after.runTurn(sessionId, 'say again 3')
      expect(reply.replace(MODEL_WARNING, '')).toBe(words('again', 3))
      expect(stopReason).toBe('end_turn')
      expect(chats.filter((chat) => deployment.model.lastRequest.includes(words(chat, 3)))).toEqual([name])
    }
    await expect.poll(() => deployment.processes, { timeout: WAIT_MS }).toEqual(['exited', 'running'])
    expect(existsSync(join(deployment.cwd, 'unapproved.txt'))).toBe(false)
  })
}

for (const name of ['claude', 'codex', 'qwen']) {
  describe.skipIf(SKIPPED !== undefined)(`${name} through the relay`, { timeout: TIMEOUT_MS }, () =>
    scenarios(AGENTS.find((agent) => agent.name === name) as Agent),
  )
}
