/* Real agents that would write without asking, a user who chooses a strict mode, and a bridge restart. */

import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { beforeAll, describe, expect, onTestFailed, onTestFinished, test } from 'vitest'
import { copyPrograms, link, usePackedProject } from '../package/support/project.ts'
import { Deployment } from './deployment.ts'
import { Editor } from './editor.ts'
import { Page, TRANSPORTS } from './page.ts'
import { AGENTS, SKIPPED, STRICT_MODES } from './programs.ts'

const TIMEOUT_MS = 240_000
const project = usePackedProject()

beforeAll(async () => {
  await link(project(), '@agentclientprotocol/sdk')
  await copyPrograms(project(), 'examples/recipes/acp')
})

for (const agent of AGENTS.filter(({ name }) => name in STRICT_MODES)) {
  const strict = STRICT_MODES[agent.name] as string

  describe.skipIf(SKIPPED !== undefined)(
    `${agent.name} in version ${agent.version}`,
    { timeout: TIMEOUT_MS },
    () => {
      async function deploy() {
        const deployment = await Deployment.start({ ...agent, setting: 'permissive' })
        onTestFinished(() => deployment.close(), TIMEOUT_MS)
        onTestFailed(() => console.error(`The agent's stderr:\n${deployment.stderr}`))
        return { deployment, exists: (name: string) => existsSync(join(deployment.cwd, `${name}.txt`)) }
      }

      /** An agent that stores its mode asks for permission. For any other, the prompt fails. */
      async function expectNoWrite(permission: Promise<unknown>) {
        await permission.catch((error) =>
          expect(error.message).toMatch(new RegExp(`instead of ..${strict}.*reopen_failed`)),
        )
      }

      test.for(TRANSPORTS)(
        'writes after a restart only if no mode was chosen, over %s',
        async (transport) => {
          const { deployment, exists } = await deploy()
          const [careful, bot] = [
            await Page.open(deployment, transport),
            await Page.open(deployment, transport),
          ]
          for (const page of [careful, bot]) {
            await page.newSession()
            await page.runTurn('say early 3')
          }
          await careful.setMode(strict)
          const page = transport === 'http' ? careful : await careful.reload()
          await deployment.restart()
          await Promise.all([page.untilReopened(), bot.untilReopened()])

          await page.prompt('touch say unasked 3')
          await expectNoWrite(page.untilPermission())
          await bot.prompt('touch say wanted 3')
          await bot.untilText('wanted3')
          expect([exists('unasked'), exists('wanted')]).toEqual([false, true])
        },
      )

      test('keeps to the mode when another tab makes the agent load the session', async () => {
        const { deployment, exists } = await deploy()
        const page = await Page.open(deployment, 'websocket')
        await page.newSession()
        await page.runTurn('say early 3')
        await deployment.restart()
        await page.untilReopened()
        await page.setMode(strict)
        await (await Page.open(deployment, 'http')).join(page.sessionId)
        deployment.model.escalates = true

        await page.prompt('touch say unasked 3')
        await page.untilPermission()
        expect(exists('unasked')).toBe(false)
      })

      // An editor always uses version 1.
      if (agent.offer === 1) return
      test('writes after a restart only if no mode was chosen, through the relay', async () => {
        const { deployment, exists } = await deploy()
        const editor = await Editor.start(deployment, project().directory)
        const [careful, other] = [await editor.newSession(), await editor.newSession()]
        for (const sessionId of [careful, other]) await editor.runTurn(sessionId, 'say early 3')
        await editor.setMode(careful, strict)
        await deployment.restart()
        for (const sessionId of [careful, other]) await editor.untilNotice(sessionId)

        await expectNoWrite(editor.runUntilPermission(careful, 'touch say unasked 3'))
        await editor.runTurn(other, 'touch say wanted 3')
        expect([exists('unasked'), exists('wanted')]).toEqual([false, true])
      })
    },
  )
}
