/** The recipes of the ACP guides for the relay, terminal logins and WebSocket upgrades, as printed. */

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { createServer, type Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import { beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { WebSocket, WebSocketServer } from 'ws'
import * as acp from '../../src/integrations/acp/index.ts'
import * as node from '../../src/server/node/index.ts'
import { evaluate, printedWith } from '../support/manual/printed.ts'
import { copyPrograms, link, run, usePackedProject } from './support/project.ts'

const INITIALIZE = { jsonrpc: '2.0', id: 1, method: 'initialize', params: { protocolVersion: 1 } }

describe('the relay', () => {
  const project = usePackedProject()
  beforeAll(async () => {
    await link(project(), '@agentclientprotocol/sdk')
    await copyPrograms(project(), 'examples/recipes/acp')
  })

  const IN_TERMINAL = ['--import', 'data:text/javascript,process.stdin.isTTY=true']

  test.each([
    { name: 'with arguments', flags: [], args: ['auth', 'login'], says: /bridge's machine.*auth login/s },
    { name: 'without arguments', flags: IN_TERMINAL, args: [], says: /bridge's machine/ },
  ])(
    'says where to log in, and fails, when it is run for a terminal login $name',
    async ({ flags, args, says }) => {
      const port = await portOf(createServer().listen(0, '127.0.0.1'))
      const command = [...flags, 'relay.mjs', `http://127.0.0.1:${port}/acp`, ...args]
      const result = await run(project(), process.execPath, command).catch((error) => error)
      expect(result).toMatchObject({ code: 2, stdout: '', stderr: expect.stringMatching(says) })
    },
  )

  function initialize(port: number, params: object, env = {}) {
    const args = ['relay.mjs', `http://127.0.0.1:${port}/acp`]
    const relay = spawn(process.execPath, args, { cwd: project().directory, env })
    onTestFinished(() => void relay.kill('SIGKILL'))
    relay.stdin.write(`${JSON.stringify({ ...INITIALIZE, params })}\n`)
    return relay
  }

  test.each([
    [1, 'clientCapabilities'],
    [2, 'capabilities'],
  ])('hides the capabilities of version %i only with ACP_SHARED=1', async (protocolVersion, name) => {
    const echo: Transformer = {
      transform: ({ id, params }, output) =>
        output.enqueue({ jsonrpc: '2.0', id, result: { protocolVersion, _meta: params[name] } }),
    }
    const bridge = acp.createAcpBridge({ connectAgent: () => new TransformStream(echo) })
    onTestFinished(() => bridge.close())
    const port = await portOf(createServer(node.toNodeHandler(bridge.handleRequest)).listen(0, '127.0.0.1'))
    const params = { protocolVersion, [name]: { elicitation: { form: {} } } }
    const seenByAgent = async (env: object) =>
      JSON.parse((await once(initialize(port, params, env).stdout, 'data'))[0]).result._meta
    expect(await seenByAgent({})).toHaveProperty('elicitation')
    expect(await seenByAgent({ ACP_SHARED: '1' })).not.toHaveProperty('elicitation')
  })

  test('says why it cannot reach the bridge', async () => {
    const server = createServer().listen(0, '127.0.0.1')
    const port = await portOf(server)
    await once(server.close(), 'close')
    expect(`${await once(initialize(port, INITIALIZE.params).stderr, 'data')}`).toContain('ECONNREFUSED')
  })
})

test('restartAgents ends the running agents, and the next connection gets a new process', async () => {
  const agent = `process.stdin.on('data', (line) => console.log(JSON.stringify({
    jsonrpc: '2.0', id: JSON.parse(line).id, result: { protocolVersion: 1, _meta: { pid: process.pid } },
  })))`
  const spawnAgent: typeof node.spawnAgent = (_command, _args, options) =>
    node.spawnAgent(process.execPath, ['-e', agent], options)
  const { connectAgent, restartAgents } = evaluate<acp.AcpBridgeOptions & { restartAgents(): void }>(
    printedWith('guides/acp-sessions.md', 'restartAgents'),
    { 'resumable-bus/node': { spawnAgent } },
  )
  const bridge = acp.createAcpBridge({ connectAgent, authorize: () => 'ada' })
  onTestFinished(() => bridge.close())
  const port = await portOf(createServer(node.toNodeHandler(bridge.handleRequest)).listen(0, '127.0.0.1'))
  async function connect() {
    const { readable, writable } = acp.createAcpHttpStream(`http://127.0.0.1:${port}/acp`)
    const reader = readable.getReader()
    onTestFinished(() => reader.cancel().catch(() => {}))
    await writable.getWriter().write(INITIALIZE)
    return { reader, pid: (await reader.read()).value.result._meta.pid }
  }

  const before = await connect()
  expect((await connect()).pid).toBe(before.pid)
  restartAgents()
  while (!(await before.reader.read()).done);
  expect((await connect()).pid).not.toBe(before.pid)
})

describe.each(['express.static', 'export function listen'])('the server with %s', (text) => {
  async function start() {
    const server = createServer()
    const listen = server.listen.bind(server)
    const app = { get() {}, use() {}, all() {}, listen: () => listen(0, '127.0.0.1') }
    const bridge = acp.createAcpBridge({ connectAgent: () => new TransformStream() })
    onTestFinished(() => bridge.close())
    const recipe = evaluate<{ listen?(bridge: acp.AcpBridge): void }>(printedWith('guides/acp.md', text), {
      express: Object.assign(() => app, { static() {} }),
      'node:http': { createServer: () => Object.assign(server, { listen: app.listen }) },
      'resumable-bus/acp': { createAcpBridge: () => bridge },
      'resumable-bus/node': node,
      ws: { WebSocketServer },
    })
    recipe.listen?.(bridge)
    const port = await portOf(server)
    function open(path: string) {
      const socket = new WebSocket(`ws://127.0.0.1:${port}${path}`).on('error', () => {})
      onTestFinished(() => socket.terminate())
      return once(socket, 'open').then(() => socket)
    }
    return { server, open }
  }

  test('accepts its own path, and closes a socket that no listener wants', async () => {
    const { open } = await start()
    await open('/acp?token=1')
    await expect(open('/other')).rejects.toThrow(/socket hang up|ECONNRESET/)
  })

  test("leaves the app's other WebSockets alone", async () => {
    const { server, open } = await start()
    const live = new WebSocketServer({ noServer: true })
    server.on('upgrade', (req, socket, head) => {
      if (req.url === '/live')
        live.handleUpgrade(req, socket, head, (ws) => ws.on('message', (data) => ws.send(data)))
    })
    const socket = await open('/live')
    socket.send('hello')
    expect(`${(await once(socket, 'message'))[0]}`).toBe('hello')
    await open('/acp')
  })
})

async function portOf(server: Server): Promise<number> {
  onTestFinished(() => server.close().closeAllConnections())
  await once(server, 'listening')
  return (server.address() as AddressInfo).port
}
