/** `disconnectUser` closes the connections of an owner. Runs and agents continue. */

import { describe, expect, test } from 'vitest'
import { disconnectUser } from '../../../src/index.ts'
import { resumable } from '../../../src/integrations/fetch/index.ts'
import { deploy, isCall } from '../../support/acp/deployment.ts'
import { TRANSPORTS } from '../../support/acp/wires.ts'
import { codeOf, scripted, textReader } from '../../support/fetch/answers.ts'
import { command, keyed, MARK, outcome } from '../../support/fetch/requests.ts'
import { settle, until } from '../../support/until.ts'
import { newUser } from '../../support/users.ts'

describe('a resumable response', () => {
  function route(onLookup = () => {}) {
    const owner = newUser()
    const { calls, handler } = scripted()
    const ownerOf = async () => {
      onLookup()
      return owner
    }
    return { owner, calls, chat: resumable(handler, { ownerOf }) }
  }

  test('ends so that a client with access resumes, and its run continues', async () => {
    const { owner, calls, chat } = route()
    const first = await chat(keyed(command('start')))
    const text = textReader(first)
    calls[0]?.write('one ')
    expect(await text.next()).toBe('one ')
    void disconnectUser(owner)
    calls[0]?.write('two')
    expect([await text.next(), await text.next()]).toEqual([`\0${MARK.slice(0, -1)}`, undefined])
    calls[0]?.end()
    expect(await outcome(chat(keyed(command('resume', MARK, first))))).toBe('200 one two')
    expect(calls.map(({ request }) => request.signal.aborted)).toEqual([false])
  })

  test("fails for a client that cannot resume, but not at another owner's disconnect", async () => {
    const { owner, calls, chat } = route()
    const text = textReader(await chat(keyed()))
    calls[0]?.write('one')
    void disconnectUser(newUser())
    expect(await text.next()).toBe('one')
    const next = codeOf(text.next())
    void disconnectUser(owner)
    expect(await next).toBe('aborted')
    calls[0]?.end()
  })

  test('does not miss a disconnect during ownerOf', async () => {
    const { owner, calls, chat } = route(() => void disconnectUser(owner))
    const response = await chat(keyed())
    calls[0]?.write('secret')
    calls[0]?.end()
    expect(await codeOf(response.text())).toBe('aborted')
  })
})

describe.each(TRANSPORTS)('an ACP connection over %s', (_, connect) => {
  async function turn() {
    const login = { owner: newUser(), isValid: true, lookups: 0, onLookup() {} }
    const site = deploy(connect, {
      authorize() {
        const result = login.isValid && login.owner
        login.lookups++
        login.onLookup()
        return result
      },
    })
    const page = await site.page('session/new')
    await page.send({ id: 'prompt', method: 'session/prompt', params: { sessionId: 's', prompt: [] } })
    await until(() => site.agent().received.some(isCall('session/prompt')))
    const say = (text: string) => site.update('s', 'agent_message_chunk', { content: { type: 'text', text } })
    say('one')
    await until(() => page.updates().length === 1)
    return { login, site, page, say }
  }

  test('is checked again at a disconnect, and misses nothing if it still has access', async () => {
    const { login, page, say } = await turn()
    const { lookups } = login
    void disconnectUser(login.owner)
    say('two')
    await until(() => page.updates().length === 2)
    expect([page.updates(), login.lookups > lookups]).toEqual([['s one', 's two'], true])
  })

  test.each(['before', 'during'])(
    'gets nothing after a logout %s its check, and its turn continues',
    async (when) => {
      const { login, site, page, say } = await turn()
      const { lookups } = login
      const logOut = () => {
        login.isValid = false
        void disconnectUser(login.owner)
      }
      if (when === 'before') logOut()
      else {
        login.onLookup = () => login.isValid && logOut()
        page.network.disconnect()
      }
      await until(() => login.lookups > lookups + (when === 'before' ? 0 : 1))
      await settle()
      say('secret')
      await settle()
      expect([page.updates(), site.agent().received.some(isCall('session/cancel'))]).toEqual([
        ['s one'],
        false,
      ])
    },
  )
})
