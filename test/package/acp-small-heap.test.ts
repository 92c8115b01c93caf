/** A bridge on the heap that Node has in a container of 512 MB. Its agent creates sessions, but never ends a turn. */

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { describe, expect, onTestFinished, test } from 'vitest'
import { WebSocket } from 'ws'
import { usePackedProject } from './support/project.ts'

const project = usePackedProject()

const SERVER = `
  import { createServer } from 'node:http'
  import { createAcpBridge } from 'resumable-bus/acp'
  import { spawnAgent, toNodeHandler, toNodeUpgradeHandler } from 'resumable-bus/node'
  import { WebSocketServer } from '${import.meta.resolve('ws')}'
  const agent = \`require('readline').createInterface(process.stdin).on('line', (line) => {
    if (line.includes('"initialize"')) console.log('{"jsonrpc":"2.0","id":0,"result":{"protocolVersion":1}}')
    if (!line.includes('"session/new"')) return
    const { id } = JSON.parse(line)
    console.log(JSON.stringify({ jsonrpc: '2.0', id, result: { sessionId: 's' + id } }))
  })\`
  const bridge = createAcpBridge({
    authorize: () => 'ada',
    limits: JSON.parse(process.argv[1]),
    connectAgent: ({ signal }) => spawnAgent(process.execPath, ['--eval', agent], { signal }),
  })
  const server = createServer(toNodeHandler(bridge.handleRequest))
  server.on('upgrade', toNodeUpgradeHandler(bridge.handleUpgrade, new WebSocketServer({ noServer: true })))
  server.listen(0, '127.0.0.1', () => console.log(server.address().port))`

const initialize = (meta = '0') =>
  `{"jsonrpc":"2.0","id":0,"method":"initialize","params":{"protocolVersion":1,"_meta":{"data":${meta}}}}`
const prompt = (id: number, data: string) =>
  `{"jsonrpc":"2.0","id":${id},"method":"session/prompt","params":{"sessionId":"s${id}","prompt":[{"type":"text","text":${data}}]}}`

async function start(limits: object) {
  const flags = ['--max-old-space-size=256', '--input-type=module', '--eval', SERVER, JSON.stringify(limits)]
  const server = spawn(process.execPath, flags, {
    cwd: project().directory,
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  onTestFinished(() => void server.kill())
  const url = `http://127.0.0.1:${`${await once(server.stdout, 'data')}`.trim()}`
  const post = (body: string, headers = {}, query = '') =>
    fetch(`${url}/${query}`, {
      method: 'POST',
      headers: { 'content-type': 'application/json', ...headers },
      body,
    })
  return { url, post }
}

describe.each([
  // Just below the default of `maxBodyBytes`. Parsed, each takes a third of the heap.
  { count: 4, what: 'empty objects', data: `[${'{},'.repeat(1_396_000)}0]`, limits: {} },
  {
    count: 20,
    what: 'text',
    data: `"${'a few words '.repeat(1_250_000)}"`,
    limits: { maxBodyBytes: 2 ** 24 },
  },
])('a bridge survives $count messages of $what', ({ count, data, limits }) => {
  const numbers = Array.from({ length: count }, (_, index) => index + 1)

  test('as prompts over HTTP', async () => {
    const { post } = await start(limits)
    const id = (await post(initialize())).headers.get('acp-connection-id')
    const send = (n: number) => post(prompt(n, data), { 'acp-connection-id': id, 'acp-session-id': `s${n}` })
    const statuses = (await Promise.all(numbers.map(send))).map(({ status }) => status)
    expect(statuses).toContain(202)
    expect((await post(initialize())).status).toBe(200)
  })

  test('as prompts over a WebSocket', async () => {
    const { url, post } = await start(limits)
    const socket = new WebSocket(url)
    await once(socket, 'open')
    socket.send(initialize())
    await once(socket, 'message')
    for (const n of numbers) socket.send(prompt(n, data))
    // The bridge responds to this one itself, after it has taken the others.
    socket.send(initialize())
    await new Promise((resolve, reject) => {
      socket.on('message', (text) => `${text}`.includes('already initialized') && resolve(undefined))
      socket.on('close', (code, reason) => reject(new Error(`closed: ${code} ${reason}`)))
    })
    expect((await post(initialize())).status).toBe(200)
  })

  test('that wait for the response to initialize', async () => {
    const { url, post } = await start(limits)
    const socket = new WebSocket(url)
    await once(socket, 'open')
    socket.send(initialize().replace('"id":0', '"id":"unanswered"'))
    for (const n of numbers) socket.send(prompt(n, data))
    expect(`${await once(socket, 'close')}`).toMatch(/^1013,pending messages exceed/)
    expect((await post(initialize(), {}, '?other')).status).toBe(200)
  })

  test('that each start an agent', async () => {
    const { post } = await start(limits)
    const responses = await Promise.all(numbers.map((n) => post(initialize(data), {}, `?${n}`)))
    expect(new Set(responses.map(({ status }) => status))).toEqual(new Set([200, 503]))
    expect((await post(initialize())).status).toBe(200)
  })
})

test('a bridge survives sessions whose settings together exceed its heap', async () => {
  const { url } = await start({})
  const socket = new WebSocket(url)
  await once(socket, 'open')
  const closed = once(socket, 'close').then(([code]) => [`{"closed":${code}}`])
  async function request(text: string) {
    socket.send(text)
    const [response] = await Promise.race([once(socket, 'message'), closed])
    return JSON.parse(`${response}`)
  }
  await request(initialize())
  for (let id = 1; id <= 100; id++) {
    const params = { cwd: '/', mcpServers: [], systemPrompt: `${id}`.padEnd(3_000_000, ' a few words') }
    const response = await request(JSON.stringify({ jsonrpc: '2.0', id, method: 'session/new', params }))
    expect(response).toMatchObject({ result: { sessionId: `s${id}` } })
  }
})
