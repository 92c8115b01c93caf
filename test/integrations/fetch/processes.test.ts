import { expect, test, vi } from 'vitest'
import { resumingFetch } from '../../../src/integrations/fetch/index.ts'
import { codeOf, textReader } from '../../support/fetch/answers.ts'
import { chaosProxy } from '../../support/network/chaos-proxy.ts'
import { describeOnPostgres, PostgresServer } from '../../support/postgres/server.ts'
import { Program } from '../../support/programs.ts'
import { describeOnRedis, RedisServer } from '../../support/redis/server.ts'
import { until } from '../../support/until.ts'

vi.setConfig({ testTimeout: 60_000 })

interface Said {
  readonly called?: string
  readonly stopped?: true
}

/** Two processes on one server, behind a path that gives each request to the other one than the last. */
async function pairOn({ url }: { readonly url: string }) {
  const said: Said[] = []
  const start = async () => {
    const program = await Program.start('integrations/fetch/programs/answers.ts', url)
    const { port } = await program.said<{ port: number }>()
    program.onMessage((message) => said.push(message as Said))
    return { program, proxy: await chaosProxy(port) }
  }
  const processes = [await start(), await start()] as const
  const send = (index: number): typeof fetch => {
    return (input, init) => fetch(`${processes[index]?.proxy.url}${String(input).slice(1)}`, init)
  }
  let requests = 0
  const alternating: typeof fetch = (input, init) => send(requests++ % 2)(input, init)
  return {
    processes,
    send,
    client: resumingFetch({ fetch: alternating }),
    calls: () => said.filter(({ called }) => called !== undefined).length,
    stops: () => said.filter(({ stopped }) => stopped).length,
    cut: () => {
      for (const { proxy } of processes) proxy.cut()
    },
  }
}

const ask = (words: number, everyMs: number, more: RequestInit = {}) => ({
  method: 'POST',
  body: JSON.stringify({ words, everyMs }),
  ...more,
})

const textOf = (words: number) => Array.from({ length: words }, (_, word) => `${word} `).join('')

function severalProcesses(start: () => Promise<{ readonly url: string }>): void {
  const pair = async () => pairOn(await start())

  test('go on with each other’s answers', async () => {
    const { client, calls, cut } = await pair()
    const response = await client('/chat', ask(400, 5))
    expect(response.status).toBe(201)
    const timer = setInterval(cut, 150)
    const text = await response.text()
    clearInterval(timer)
    expect(text).toBe(textOf(400))
    expect(calls()).toBe(1)
  })

  test('run the handler once for two first requests at once', async () => {
    const { send, calls } = await pair()
    const clients = [0, 1].map((index) => resumingFetch({ fetch: send(index) }))
    const same = { headers: { 'idempotency-key': 'same' } }
    const answers = await Promise.all(clients.map((one) => one('/chat', ask(200, 1, same))))
    expect(await Promise.all(answers.map((answer) => answer.text()))).toEqual([textOf(200), textOf(200)])
    expect(calls()).toBe(1)
  })

  test.each([0, 1])('stop each other’s answers: that of process %i', async (index) => {
    const { send, stops } = await pair()
    const other = 1 - index
    // The run starts in one process, and everything else about it goes to the other.
    const fetch: typeof globalThis.fetch = (input, init) =>
      send(new Headers(init?.headers).get('resumable-run')?.startsWith('start') ? index : other)(input, init)
    const reader = textReader(await resumingFetch({ fetch })('/chat', ask(10_000, 5)))
    const elsewhere = textReader(await resumingFetch({ fetch: send(other) })('/chat'))
    await Promise.all([reader.next(), elsewhere.next()])
    await reader.cancel()
    await until(() => stops() === 1, 'the handler to be stopped')
    for (;;) {
      const next = await codeOf(elsewhere.next())
      if (next === 'run_stopped') break
      expect(next).toMatch(/^settled with [\d ]+$/)
    }
  })

  test('tell readers that the process of the handler was killed', async () => {
    const { processes, send } = await pair()
    const clients = [0, 1].map((index) => resumingFetch({ fetch: send(index) }))
    const same = { headers: { 'idempotency-key': 'same' } }
    const first = await clients[0]?.('/chat', ask(10_000, 5, same))
    const second = await clients[1]?.('/chat', ask(10_000, 5, same))
    const readers = [first, second].map((response) => textReader(response as Response))
    await Promise.all(readers.map((reader) => reader.next()))
    processes[0].program.kill()
    // The first client comes back after the same address, to the process that is left.
    processes[0].proxy.target = Number(new URL(processes[1].proxy.url).port)
    const codes = readers.map(async (reader) => {
      for (;;) {
        const next = await codeOf(reader.next())
        if (!String(next).startsWith('settled')) return next
      }
    })
    expect(await Promise.all(codes)).toEqual(['writer_lost', 'writer_lost'])
  })
}

describeOnRedis('several processes on Redis', () => severalProcesses(() => RedisServer.start()))
describeOnPostgres('several processes on PostgreSQL', () => severalProcesses(() => PostgresServer.start()))
