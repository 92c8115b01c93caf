import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { createGate } from '../support/gate.ts'
import { speakTo, startAcp, startByNpm, startGatedAcp, Tether, THOUGHT_WORDS } from './acp.ts'
import { endAll, type Served } from './demo.ts'

let served: Served | undefined
let tether: Tether

beforeEach(async () => {
  tether = await Tether.open()
})

afterEach(async () => {
  await served?.stop()
  served = undefined
  tether.close()
  endAll()
})

describe('the agent of the example', () => {
  it('completes a turn across a disconnect, with one permission request', async () => {
    const gate = await createGate()
    served = await startGatedAcp(gate)
    const speaker = await speakTo(served.url)
    const turn = speaker.prompt('Is it whole?')
    gate.allow(THOUGHT_WORDS + 20)
    await speaker.reads(40)
    const before = speaker.text.length
    await speaker.disconnect()
    gate.allow(Infinity)
    expect(await turn).toBe('end_turn')
    const { text } = await speaker.record()
    expect(speaker.text).toBe(text)
    expect(text).toContain('“Is it whole?”')
    expect(text.length).toBeGreaterThan(before)
    expect(speaker.permissions).toBe(1)
    expect(speaker.retries).toBeGreaterThan(0)
  })
})

describe('any other agent', () => {
  it('is started with its arguments as they were given, by npm too', async () => {
    const flags = ['two words', '"quoted"', "it's", '$HOME', '; exit', '*', '--flag=a b']
    served = await startByNpm(...tether.agent(...flags))
    const speaker = await speakTo(served.url)
    const agent = await tether.next()
    expect(agent.flags).toEqual(flags)
    expect(await speaker.prompt('go')).toBe('end_turn')
    expect(speaker.text).toBe('a word')
    // npm tells nobody that it was ended.
    await served.stop()
    await agent.gone
  })

  it('that cannot be started is reported to the page and on the terminal', async () => {
    served = await startAcp('no-such-agent', '--flag')
    await expect(speakTo(served.url)).rejects.toThrow()
    const { failure } = await (await fetch(`${served.url}/agent`)).json()
    expect(failure).toBe('the agent "no-such-agent" could not be started: command not found (ENOENT)')
    await expect.poll(served.output).toContain(`${failure}\n`)
  })

  it('that exits mid-turn is reported with its exit code and stderr, and leaves nothing behind', async () => {
    served = await startAcp(...tether.agent('--mortal', '--family'))
    const speaker = await speakTo(served.url)
    const [agent, child] = [await tether.next(), await tether.next()]
    await expect(speaker.prompt('go')).rejects.toThrow('the agent is no longer running')
    await speaker.over
    await Promise.all([agent.gone, child.gone])
    expect(speaker.text).toBe('a word')
    expect(await speaker.failure()).toContain('exited with code 7')
    expect(served.output()).toMatch(/out of words\n.*exited with code 7\n/)
  })
})

describe('the end', () => {
  it.each(['SIGTERM', 'SIGINT'] as const)(
    'by %s ends the streams cleanly, and the agents, and then the process by itself',
    async (signal) => {
      served = await startAcp(...tether.agent())
      const speaker = await speakTo(served.url)
      const agent = await tether.next()
      const { rest } = await speaker.takeOver()
      expect(await served.stop(signal)).toBe(0)
      await agent.gone
      expect(await rest).toContain('"bridge_closed"')
    },
  )

  it('in the middle of a turn is no other', async () => {
    const gate = await createGate()
    gate.allow(THOUGHT_WORDS + 20)
    served = await startGatedAcp(gate)
    const speaker = await speakTo(served.url)
    // The client waits for a bridge that comes back, and its prompt with it.
    speaker.prompt('And now?').catch(() => {})
    await speaker.reads(10)
    expect(await served.stop()).toBe(0)
  })

  it('kills an agent that does not listen, and what it has started', async () => {
    served = await startAcp(...tether.agent('--deaf', '--family'))
    await speakTo(served.url)
    const [agent, child] = [await tether.next(), await tether.next()]
    expect(await served.stop()).toBe(0)
    await Promise.all([agent.gone, child.gone])
  })

  it('comes at once with a second Ctrl-C, and takes an agent along that does not listen', async () => {
    served = await startAcp(...tether.agent('--deaf'))
    const speaker = await speakTo(served.url)
    const agent = await tether.next()
    const { rest } = await speaker.takeOver()
    void served.stop('SIGINT')
    await rest
    expect(await served.stop('SIGINT')).toBe(130)
    await agent.gone
  })
})

describe('the server', () => {
  it('serves only its own origin and the files of the page', async () => {
    served = await startAcp(...tether.agent())
    const statusOf = async (path: string, init: RequestInit = {}) =>
      (await fetch(`${served?.url}/${path}`, init)).status
    expect(await statusOf('')).toBe(200)
    expect(await statusOf('acp', { headers: { Origin: 'http://other.example' } })).toBe(403)
    expect(await statusOf('disconnect')).toBe(405)
    expect(await statusOf('dist/acp.js')).toBe(200)
    expect(await statusOf('dist/node.js')).toBe(404)
    expect(await statusOf('agent.mjs')).toBe(404)
  })
})
