import { beforeEach, describe, expect, test } from 'vitest'
import { fakeClock } from '../../../support/http/surfaces.ts'
import { SETUPS } from '../support/deployment.ts'
import { SESSION } from '../support/model-agent.ts'
import { deploy, isOpen, passSeconds } from '../support/scenes.ts'

beforeEach(() => void fakeClock())

describe.each(SETUPS)('version $version over $transport', (setup) => {
  test.each([
    [`Invalid session identifier "${SESSION}".`, []],
    [`no rollout found for thread id ${SESSION}`, []],
    ['database is locked', [SESSION]],
  ])('after an internal error with the details %s, the sessions are %j', async (details, sessions) => {
    const { site, agent } = deploy(setup)
    const page = await site.create()
    agent.intercept = (message) => {
      if (isOpen(message)) agent.send({ id: message.id, error: { code: -32603, data: { details } } })
      return isOpen(message)
    }
    await site.restart()
    await passSeconds(2)
    expect(page.stream.sessions).toEqual(sessions)
  })
})
