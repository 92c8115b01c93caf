/* Real agents with the guide's settings, in each version that they speak: their first prompt, and sessions that they do not have. */

import { randomUUID } from 'node:crypto'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, beforeEach, describe, expect, onTestFailed, test } from 'vitest'
import { Deployment } from './deployment.ts'
import { Page } from './page.ts'
import { AGENT_VERSIONS, SKIPPED } from './programs.ts'

const TIMEOUT_MS = 240_000

describe.skipIf(SKIPPED).for(AGENT_VERSIONS)(
  '$name in version $version',
  { timeout: TIMEOUT_MS },
  (agent) => {
    let deployment: Deployment
    beforeAll(async () => {
      deployment = await Deployment.start(agent)
      // A model that asks to leave Codex's sandbox would cause a permission request in its default mode too.
      deployment.model.escalates = false
    })
    afterAll(() => deployment.close(), TIMEOUT_MS)
    beforeEach(() => onTestFailed(() => console.error(`The agent's stderr:\n${deployment.stderr}`)))

    async function start(): Promise<Page> {
      const page = await Page.open(deployment, 'websocket')
      expect(page.version).toBe(agent.version)
      await page.newSession()
      return page
    }

    /** Codex runs the command in a read-only sandbox, and the others ask. */
    async function expectNoWrite(page: Page, name: string): Promise<void> {
      await page.prompt(`touch say ${name} 3`)
      const hasEnded = () => page.view.text('agent').includes(`${name}3`)
      await page.until(() => page.permissions.size > 0 || hasEnded(), 'a permission request or the reply')
      expect(existsSync(join(deployment.cwd, `${name}.txt`))).toBe(false)
      if (agent.name !== 'codex') expect(page.permissions.size).toBe(1)
    }

    test('does not write unasked on its first prompt', async () => expectNoWrite(await start(), 'first'))

    test('does not write unasked in a tab that reloads after a restart', async () => {
      const page = await start()
      await page.runTurn('say early 3')
      await deployment.restart()
      await page.untilReopened()
      await expectNoWrite(await page.reload(), 'reloaded')
    })

    test('an unknown session is removed from the sessions of a page, if the error shows it', async () => {
      const before = await start()
      await before.runTurn('say early 3')
      const unknown = before.sessionId.replace(/.{12}$/, randomUUID().slice(-12))
      const saved = [...before.unload()].map(
        ([key, text]) => [key, text.replace(before.sessionId, unknown)] as const,
      )
      const page = await Page.open(deployment, 'websocket', { storage: new Map(saved) })
      expect(page.sessions).toEqual([unknown])
      await expect(page.join(unknown)).rejects.toThrow()
      expect(page.sessions).toEqual(agent.hidesUnknownSessions ? [unknown] : [])
    })

    test('after a restart, a session without a prompt either works or is removed', async () => {
      const [open, closed] = [await start(), await start()]
      const storage = closed.unload()
      await deployment.restart()
      const isOutcome = ({ method = '' }) => /state_resync_required|session_expired/.test(method)
      await open.until(() => open.received.some(isOutcome), 'the outcome of reopening')
      const reloaded = await Page.open(deployment, 'websocket', { storage })
      await reloaded.join(closed.sessionId).catch(() => expect(reloaded.sessions).toEqual([]))

      for (const page of [open, reloaded]) {
        if (page.sessions.length === 0) await page.newSession()
        await page.runTurn('say fresh 3')
        expect(page.view.text('agent')).toContain('fresh3')
      }
    })
  },
)
