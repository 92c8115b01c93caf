import { beforeEach, describe, expect, test } from 'vitest'
import { passWithTurns } from '../../../support/clock.ts'
import { fakeClock } from '../../../support/http/surfaces.ts'
import { type DeploymentOptions, flush, SETUPS, type Setup, setupsOf } from '../support/deployment.ts'
import { SESSION } from '../support/model-agent.ts'
import { Modes, reportedModes, setMode, setOption } from '../support/modes.ts'
import type { Page } from '../support/page.ts'
import { deploy, isOpen, openWith } from '../support/scenes.ts'

beforeEach(() => void fakeClock())

async function settle() {
  for (let step = 0; step < 8; step++) await passWithTurns(250)
}

async function start(setup: Setup, options?: DeploymentOptions) {
  const { site, agent } = deploy(setup, options)
  const modes = new Modes(agent, setup.version)
  const page = await site.create()
  /** Lets the requests finish, and returns the code of each one's error. */
  async function outcomes(...requests: ReturnType<Page['request']>[]) {
    for (const _ of requests) {
      await settle()
      agent.finish()
    }
    await flush()
    return (await Promise.all(requests)).map(({ error }) => (error ? (error.data?.code ?? error.code) : 'ok'))
  }
  /** Restarts the bridge. What the page writes before the clock advances waits for the new one. */
  async function restart() {
    await site.restart()
    await flush()
  }
  return { site, agent, modes, page, outcomes, restart }
}

describe.each([
  ...SETUPS.map((setup) => ({ ...setup, set: setOption, form: 'a config option' })),
  ...setupsOf(1).map((setup) => ({ ...setup, set: setMode, form: 'session/set_mode' })),
])('version $version over $transport, with $form', ({ set, ...setup }) => {
  const inEachForm = (mode: string) => Array(setup.version === 1 ? 2 : 1).fill(mode)

  async function readOnly() {
    const scene = await start(setup)
    await set(scene.page, 'read-only')
    return scene
  }

  test('all waiting prompts fail if the mode is lost, and a repeated one runs in the new mode', async () => {
    const { modes, page, outcomes, restart } = await readOnly()
    await restart()
    const first = page.prompt('a')
    expect(await outcomes(first, page.prompt('b'))).toEqual(['reopen_failed', 'reopen_failed'])
    expect((await first).error.message).toContain('"default" instead of "read-only"')
    expect(await outcomes(page.prompt('a'))).toEqual(['ok'])
    expect(modes.ran).toEqual(['default'])
  })

  test('the next prompts fail even after two restarts, and only then do updates report the mode', async () => {
    const { modes, page, outcomes, restart } = await readOnly()
    for (const _ of [1, 2]) await restart().then(settle)
    expect([modes.current, reportedModes(page)]).toEqual(['default', []])
    expect(await outcomes(page.prompt('a'), page.prompt('b'))).toEqual(['reopen_failed', 'reopen_failed'])
    expect(reportedModes(page)).toEqual(inEachForm('default'))
  })

  test.each(['session/cancel', '$/cancel_request'])(
    'a waiting prompt that %s stops is not sent, and the next one fails',
    async (method) => {
      const { modes, page, outcomes, restart } = await readOnly()
      await restart()
      const stopped = page.prompt('a')
      const params =
        method === 'session/cancel' ? { sessionId: SESSION } : { requestId: [...page.methods.keys()].at(-1) }
      page.send({ method, params })
      await settle()
      expect(await stopped).toMatchObject(
        setup.version === 1 ? { result: { stopReason: 'cancelled' } } : { error: { code: -32800 } },
      )
      expect([await outcomes(page.prompt('b')), modes.ran]).toEqual([['reopen_failed'], []])
    },
  )

  test('setting the mode spares the prompts behind it, and updates end with that mode', async () => {
    const { modes, page, outcomes, restart } = await readOnly()
    await restart()
    expect(await outcomes(page.prompt('a'), set(page, 'bypass'), page.prompt('b'))).toEqual([
      'reopen_failed',
      'ok',
      'ok',
    ])
    expect([modes.ran, reportedModes(page).at(-1)]).toEqual([['bypass'], 'bypass'])
  })

  test.each([
    ['another', 'reopen_failed'],
    ['no', 'ok'],
  ])('after a lost request for a mode, the session reopens with %s mode: %s', async (mode, outcome) => {
    const { agent, modes, page, outcomes, restart } = await start(setup)
    modes.omitsSettings = mode === 'no'
    const { intercept } = agent
    agent.intercept = (message) => message.method?.startsWith('session/set_') || intercept(message)
    const lost = set(page, 'read-only')
    await flush()
    page.network.goOffline()
    await restart()
    page.network.goOnline()
    await settle()
    expect(await outcomes(lost, page.prompt('a'))).toEqual(['connection_lost', outcome])
  })

  test('a mode that the agent rejects spares no prompt', async () => {
    const { page, outcomes, restart } = await readOnly()
    await restart()
    expect(await outcomes(set(page, 'unknown'), page.prompt('a'))).toEqual([-32602, 'reopen_failed'])
  })

  test('a prompt waits for the load that follows a failed reopening', async () => {
    const { agent, page, outcomes, restart } = await readOnly()
    const { intercept } = agent
    agent.intercept = (message) => {
      if (isOpen(message)) agent.send({ id: message.id, error: { code: -32000, message: 'Log in' } })
      return isOpen(message) || intercept(message)
    }
    await restart().then(settle)
    agent.intercept = (message) =>
      isOpen(message) ? Boolean(setTimeout(intercept, 500, message)) : intercept(message)
    expect(await outcomes(openWith(page), page.prompt('a'))).toEqual(['ok', 'reopen_failed'])
  })

  test('a reloaded page and a watching tab both keep to the mode', async () => {
    const { site, page: watcher, outcomes, restart } = await start(setup)
    const other = await site.join()
    await set(other, 'read-only')
    const reloaded = await site.reload(other)
    await restart()
    expect(await outcomes(reloaded.prompt('a'), watcher.prompt('b'))).toEqual([
      'reopen_failed',
      'reopen_failed',
    ])
  })

  test.each(['stores', 'omits'])('no prompt fails if the agent %s the mode', async (how) => {
    const { modes, page, outcomes, restart } = await readOnly()
    Object.assign(modes, { initial: 'read-only', omitsSettings: how === 'omits' })
    await restart()
    expect(await outcomes(page.prompt('a'))).toEqual(['ok'])
    expect(reportedModes(page)).toEqual([])
  })

  test('a mode in configOptions is restored with its latest value', async () => {
    const { modes, page, outcomes, restart } = await start(setup)
    await openWith(page, { configOptions: [{ configId: 'approvals', type: 'id', value: 'bypass' }] })
    await set(page, 'read-only')
    await restart()
    await outcomes(page.prompt('a'))
    expect(modes.ran).toEqual(['read-only'])
  })

  test.each([
    [false, 'ok'],
    [true, 'reopen_failed'],
  ])(
    'a change during a turn counts as chosen if the client has ever set the mode: %s',
    async (hasSet, outcome) => {
      const { modes, page, outcomes, restart } = await start(setup)
      if (hasSet) await set(page, 'default')
      for (const _ of [1, 2]) {
        const turn = page.prompt('a')
        await flush()
        modes.switchTo('bypass')
        await outcomes(turn)
        await restart()
        expect(await outcomes(page.prompt('b'))).toEqual([outcome])
      }
    },
  )

  test('a new default fails no prompt if nobody chose a mode', async () => {
    const { modes, page, outcomes, restart } = await start(setup)
    await restart().then(settle)
    modes.initial = 'read-only'
    await restart()
    expect(await outcomes(page.prompt('a'))).toEqual(['ok'])
  })

  test('a later tab is told one mode, in its updates and in both forms of its result', async () => {
    const { site, page } = await start(setup)
    if (setup.version === 1) await setMode(page, 'bypass')
    await setOption(page, 'bypass')
    await set(page, 'read-only')
    const later = await site.connect()
    const { modes, configOptions } = (await later.open()).result
    expect([modes?.currentModeId ?? [], configOptions[0].currentValue].flat()).toEqual(
      inEachForm('read-only'),
    )
    expect(reportedModes(later)).toEqual(inEachForm('read-only'))
  })
})

test.each(setupsOf(1))(
  'after session/set_mode, the mode of an agent without modes still follows its option, over $transport',
  async (setup) => {
    const { site, agent } = deploy(setup)
    const modes = Object.assign(new Modes(agent, 1), { hasOnlyOption: true })
    const page = await site.create()
    await setMode(page, 'read-only')
    await setOption(page, 'bypass')
    const later = await site.connect()
    expect((await later.open()).result).toEqual({
      configOptions: [expect.objectContaining({ currentValue: 'bypass' })],
    })
    expect(reportedModes(later)).toEqual(['bypass', 'bypass'])
    void page.prompt('a')
    await settle()
    expect(modes.ran).toEqual(['bypass'])
  },
)

describe.each([1, 2] as const)('version %i, when only the stream of the session expires', (version) => {
  test.each([
    ['is lost', 'default', [], 'connection_lost'],
    ['is kept', 'read-only', ['read-only'], 'ok'],
  ])('a POST that is being retried waits to learn that the mode %s', async (_, mode, ran, outcome) => {
    const { modes, page, outcomes } = await start({ version, transport: 'HTTP' }, { sessionGraceMs: 500 })
    await setOption(page, 'read-only')
    page.network.goOffline()
    page.network.drops = ({ body }) => `${body}`.includes('session/prompt')
    const prompt = page.prompt('a')
    await settle()
    modes.switchTo(mode)
    page.network.goOnline()
    await settle()
    page.network.drops = () => false
    expect([await outcomes(prompt), modes.ran]).toEqual([[outcome], ran])
  })
})
