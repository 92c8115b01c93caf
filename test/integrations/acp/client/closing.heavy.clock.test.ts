import { beforeEach, describe, expect, test } from 'vitest'
import { passWithTurns } from '../../../support/clock.ts'
import { fakeClock } from '../../../support/http/surfaces.ts'
import { flush, SETUPS } from '../support/deployment.ts'
import { SESSION } from '../support/model-agent.ts'
import { afterTurn, delayOpening, isOpen, openWith, passSeconds } from '../support/scenes.ts'

beforeEach(() => void fakeClock())

const about = { sessionId: SESSION }

describe.each(SETUPS)('closing a session in version $version over $transport', (setup) => {
  test.each([
    ['succeeds', { result: {} }],
    ['fails', { error: { code: -32603, message: 'Internal error' } }],
  ])('a page that opens a session before its close %s ends up in that session', async (_, outcome) => {
    const { agent, page } = await afterTurn(setup)
    agent.intercept = ({ method }) => method === 'session/close'
    void page.request('session/close', { sessionId: SESSION })
    void page.open()
    await flush()
    agent.send({ id: agent.calls('session/close')[0].id, ...outcome })
    await passWithTurns(1000)
    agent.say(' more')
    await flush()
    expect(page.status).toMatchObject({ text: '[go]reply more', errors: [], resyncReasons: [] })
    expect(page.stream.sessions).toEqual([SESSION])
  })

  describe.each(['session/close', 'session/archive', 'session/delete'])(
    'without a response to %s',
    (method) => {
      async function timedOut() {
        const { agent, page } = await afterTurn(setup, { openTimeoutMs: 1000 })
        agent.intercept = (message) => message.method === method
        const responses = Promise.all([page.request(method, about), page.open()])
        await passSeconds(2)
        return { agent, page, responses: await responses, id: agent.calls(method)[0].id }
      }

      test('the session can be opened after openTimeoutMs', async () => {
        const { agent, page, responses } = await timedOut()
        expect(responses).toMatchObject([{ error: { data: { code: 'open_timeout' } } }, { result: {} }])
        agent.say(' more')
        await flush()
        expect(page.status).toMatchObject({ text: '[go]reply more', errors: [], resyncReasons: [] })
      })

      test.each([
        ['success makes the page open the session in the agent', { result: {} }, ['session_closed']],
        ['error changes nothing', { error: { code: -32603 } }, []],
      ])('a late %s', async (_, outcome, resyncReasons) => {
        const { agent, page, id } = await timedOut()
        agent.send({ id, ...outcome })
        await passWithTurns(1000)
        expect(page.status).toMatchObject({ text: '[go]reply', errors: [], resyncReasons })
        expect(agent.received.filter(isOpen)).toHaveLength(resyncReasons.length)
      })
    },
  )

  test('load, close, load shows the history once', async () => {
    const { site, agent, page } = await afterTurn(setup)
    page.unload()
    await site.restart()
    delayOpening(agent, 500)
    const next = await site.connect()
    void openWith(next)
    void next.request('session/close', about)
    const second = openWith(next)
    for (let n = 0; n < 30; n++) await passWithTurns(100)
    agent.intercept = () => false
    expect([(await second).error?.data?.code, next.text, (await site.join()).text]).toEqual([
      undefined,
      '[go]reply',
      '[go]reply',
    ])
  })

  test('a close can be canceled while a load waits for it', async () => {
    const { agent, page } = await afterTurn(setup, { cancelTimeoutMs: 1000, openTimeoutMs: 1000 })
    agent.intercept = () => true
    void page.request('session/close', about)
    const requestId = [...page.methods.keys()].at(-1)
    void openWith(page)
    await flush()
    page.send({ method: '$/cancel_request', params: { requestId } })
    await passSeconds(30)
    expect([agent.calls('$/cancel_request').length, agent.isRunning]).toEqual([1, false])
  })

  test('session/cancel stops a turn that delays session/delete', async () => {
    const { agent, page } = await afterTurn(setup)
    void page.prompt('again')
    await flush()
    agent.intercept = ({ method }) => method === 'session/delete'
    void page.request('session/delete', about)
    void page.request('session/status', about)
    await flush()
    page.send({ method: 'session/cancel', params: about })
    await passSeconds(30)
    expect(agent.calls('session/cancel').length).toBe(1)
  })
})
