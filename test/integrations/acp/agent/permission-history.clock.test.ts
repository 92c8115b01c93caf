import { beforeEach, describe, expect, test } from 'vitest'
import { fakeClock } from '../../../support/http/surfaces.ts'
import { flush, SETUPS, type Setup, setupsOf } from '../support/deployment.ts'
import { textBlock } from '../support/model-agent.ts'
import type { Page } from '../support/page.ts'
import { deploy, passSeconds } from '../support/scenes.ts'

beforeEach(() => void fakeClock())

const toolCallId = 'call'
const note = (text: string) => [{ type: 'content', content: textBlock(text) }]
const COMMAND = { title: 'npm test', rawInput: { command: 'npm test' } }
const CALL = { sessionUpdate: 'tool_call', toolCallId }
const UPDATE = { sessionUpdate: 'tool_call_update', toolCallId }

const toolUpdates = (page: Page) =>
  page.received.flatMap(({ params }) => (params?.update?.toolCallId ? params.update : []))

async function start(setup: Setup) {
  const { site, agent } = deploy(setup)
  const page = await site.create()
  async function ask(fields: object) {
    agent.requestPermission({ toolCallId, ...fields })
    await flush()
    page.select('yes')
    await flush()
  }
  return { site, agent, page, ask, history: async () => toolUpdates(await site.join()) }
}

describe.each(SETUPS)('version $version over $transport', (setup) => {
  const first = setup.version === 1 ? CALL : UPDATE

  test.each([true, false])(
    'later and disconnected tabs get the command of a request (announced: %s)',
    async (isAnnounced) => {
      const { site, agent, page, ask, history } = await start(setup)
      const offline = await site.join()
      offline.network.goOffline()
      const updates = isAnnounced ? [{ ...first, title: 'Shell', rawInput: {} }] : []
      for (const update of updates) agent.update(update)
      await ask(COMMAND)
      agent.update({ ...UPDATE, status: 'completed' })
      offline.network.goOnline()
      await passSeconds(2)
      expect(await history()).toEqual([{ ...first, ...COMMAND, status: 'completed' }])
      expect(toolUpdates(page)).toEqual([...updates, { ...UPDATE, status: 'completed' }])
      expect(offline.view.snapshot()).toEqual(page.view.snapshot())
      expect(offline.status).toMatchObject({ resyncReasons: [], pendingRequests: [] })
    },
  )

  test(`a request ${setup.version === 1 ? 'erases nothing' : 'is an upsert'}`, async () => {
    const { agent, ask, history } = await start(setup)
    const call = { ...first, ...COMMAND, status: 'in_progress', content: note('output') }
    const requested = { title: 'Network access', status: 'pending', rawInput: {}, content: [] }
    agent.update(call)
    await ask(requested)
    expect(await history()).toEqual([{ ...call, ...(setup.version === 2 && requested) }])
  })
})

describe.each(setupsOf(1))('version 1 over $transport', (setup) => {
  test('a request adds no call until the agent mentions it, and then only one', async () => {
    const { agent, ask, history } = await start(setup)
    await ask(COMMAND)
    expect(await history()).toEqual([])
    agent.update({ ...CALL, title: 'Shell' })
    expect(await history()).toEqual([{ ...CALL, ...COMMAND }])
  })

  test('only the last 256 unannounced calls are retained', async () => {
    const { agent, history } = await start(setup)
    for (let n = 0; n <= 256; n++) agent.requestPermission({ toolCallId: `${n}`, title: 'Asked' })
    for (const id of ['0', '1']) agent.update({ ...UPDATE, toolCallId: id })
    await passSeconds(1)
    expect((await history()).map(({ title }) => title)).toEqual([undefined, 'Asked'])
  })
})
