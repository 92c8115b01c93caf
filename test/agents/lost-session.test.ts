/* Claude's process for a session dies. This also guards the errors that the bridge recognizes. */

import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, onTestFailed, onTestFinished, test } from 'vitest'
import { Deployment } from './deployment.ts'
import { words } from './model.ts'
import { Page } from './page.ts'
import { AGENTS, CLAUDE_101, SKIPPED } from './programs.ts'

const TIMEOUT_MS = 240_000
const UNASKED = 'touch say unasked 3'

/** 0.101 reports the loss with -32002 in both versions. In version 2, later releases say to resume the session. */
const CLAUDES = AGENTS.filter(({ name }) => name === 'claude').flatMap((agent) => [
  { ...agent, release: 'latest' },
  { ...agent, release: '0.101', otherFile: CLAUDE_101 },
])

describe.skipIf(SKIPPED !== undefined).each(CLAUDES)(
  'claude ($release) in version $version',
  { timeout: TIMEOUT_MS },
  (agent) => {
    test.for(['while idle', 'during a turn'])(
      'continues for two clients after its process is killed %s',
      async (when) => {
        const deployment = await Deployment.start({ ...agent, setting: 'permissive' })
        onTestFinished(() => deployment.close(), TIMEOUT_MS)
        onTestFailed(() => console.error(`The agent's stderr:\n${deployment.stderr}`))
        const laptop = await Page.open(deployment, 'http')
        const phone = await Page.open(deployment, 'websocket')
        const sessionId = await laptop.newSession()
        await laptop.runTurn('say early 3')
        await phone.join(sessionId)
        deployment.model.hold('long', 2)
        const turn = when === 'during a turn' && laptop.tryPrompt('say long 9')
        if (turn) await phone.untilText('long1')
        // Claude returns to the mode of the last prompt, which asks for nothing.
        for (const page of [laptop, phone]) await page.setMode('default')
        await deployment.killChildren()
        await turn
        await phone.untilIdle()

        expect((await laptop.tryPrompt(UNASKED)).data).toEqual({ sessionId })
        for (const page of [laptop, phone]) {
          await page.until(
            () => page.received.some(({ params }) => params?.reason === 'session_closed'),
            'the resync',
          )
          expect((await page.tryPrompt(UNASKED)).message).toMatch(/Open the session again/)
          await page.join(sessionId)
          expect(page.view.text('agent')).toContain(words('early', 3))
          expect((await page.tryPrompt(UNASKED)).message).toMatch(/instead of "default"/)
        }
        await laptop.setMode('default')
        await phone.runTurn('say again 3')
        await laptop.untilText('again3')
        await laptop.prompt(UNASKED)
        await phone.untilPermission()
        expect(existsSync(join(deployment.cwd, 'unasked.txt'))).toBe(false)
      },
    )
  },
)
