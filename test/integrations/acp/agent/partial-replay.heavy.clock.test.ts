import { beforeEach, describe, expect, test } from 'vitest'
import { passWithTurns } from '../../../support/clock.ts'
import { fakeClock } from '../../../support/http/surfaces.ts'
import { flush, SETUPS } from '../support/deployment.ts'
import type { Page } from '../support/page.ts'
import { afterTurn, isOpen } from '../support/scenes.ts'

beforeEach(() => void fakeClock())

const SUBAGENT = { sessionUpdate: 'subagent_update', sessionId: 'child' }
const updatesOf = (page: Page) => page.received.map(({ params }) => params?.update)

describe.each(SETUPS)('a truncated history in version $version over $transport', (setup) => {
  /** The transcript has lost a subagent, and the agent replays only `replayed`. */
  async function truncated(replayed: string[]) {
    const { site, agent } = await afterTurn(setup, { limits: { maxTranscriptBytes: 1000 } })
    agent.update(SUBAGENT)
    for (const text of ['x'.repeat(2000), 'end']) agent.say(text)
    await flush()
    agent.intercept = (message) => {
      if (!isOpen(message)) return false
      for (const text of replayed) agent.say(text)
      agent.send({ id: message.id, result: {} })
      return true
    }
    return site
  }

  test('is kept with its subagents if the agent replays nothing', async () => {
    const page = await (await truncated([])).join()
    await passWithTurns(1000)
    expect(page.status).toMatchObject({ text: 'end', errors: [], resyncReasons: ['transcript_truncated'] })
    expect(updatesOf(page)).toContainEqual(SUBAGENT)
  })

  test("keeps the subagents that the agent's replay omits", async () => {
    const site = await truncated(['stored'])
    for (const page of [await site.join(), await site.join()]) {
      expect(page.status).toMatchObject({ text: 'stored', errors: [], resyncReasons: [] })
      expect(updatesOf(page)).toContainEqual(SUBAGENT)
    }
  })
})
