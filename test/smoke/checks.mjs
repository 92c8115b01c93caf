/* Runs in the project that `run.mjs` creates. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { createRequire } from 'node:module'
import { createServer as createTcpServer } from 'node:net'
import { delimiter, resolve } from 'node:path'
import { test } from 'node:test'
import { EventBus } from 'resumable-bus'
import { connectBus } from 'resumable-bus/client'
import { serveSse, spawnAgent } from 'resumable-bus/node'

const require = createRequire(import.meta.url)
const LIMIT = { timeout: 30_000 }
const LAUNCHERS = {
  'an executable': [process.execPath, resolve('agent/agent.mjs')],
  'a command that npm installed': ['smoke-agent'],
}
process.env.PATH = resolve('node_modules/.bin') + delimiter + process.env.PATH

async function listen(t, server) {
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.after(() => server.close())
  return server.address().port
}

function startAgent(t, [command, ...args]) {
  const controller = new AbortController()
  const abort = () => controller.abort()
  t.after(abort)
  const { readable, writable } = spawnAgent(command, args, { signal: controller.signal })
  const reader = readable.getReader()
  const writer = writable.getWriter()
  async function request(method, params) {
    await writer.write({ jsonrpc: '2.0', id: 1, method, params })
    return (await reader.read()).value.result
  }
  return { reader, writer, request, abort }
}

test('the entry points have the same exports in ESM and CommonJS', LIMIT, async () => {
  for (const entry of Object.keys(require('resumable-bus/package.json').exports)) {
    // `testing` and `ai-sdk` need their peer dependencies.
    if (['./package.json', './testing', './ai-sdk'].includes(entry)) continue
    const name = `resumable-bus${entry.slice(1)}`
    assert.deepEqual(Object.keys(require(name)).sort(), Object.keys(await import(name)), name)
  }
})

test('a client gets every event once and in order across a disconnect', LIMIT, async (t) => {
  const bus = new EventBus()
  const publish = (data) => bus.publish({ type: 'count', data })
  const server = createServer((req, res) => serveSse(bus, req, res))
  const url = `http://127.0.0.1:${await listen(t, server)}`
  t.after(() => server.closeAllConnections())

  const received = []
  publish(1)
  for await (const { type, data } of connectBus(url, { lastEventId: 0, signal: t.signal })) {
    if (type !== 'count') continue
    received.push(data)
    if (received.length === 3) break
    if (data === 1) server.closeAllConnections()
    publish(data + 1)
  }
  assert.deepEqual(received, [1, 2, 3])
})

for (const [kind, launcher] of Object.entries(LAUNCHERS)) {
  test(`spawnAgent passes arguments and messages unchanged to ${kind}`, LIMIT, async (t) => {
    const args = ['two words', '', 'a "quote"', 'a&b|c', '$HOME', 'C:\\folder\\']
    const params = { text: 'é😀\r\n'.repeat(20_000) }
    const agent = startAgent(t, [...launcher, ...args])
    assert.deepEqual(await agent.request('echo', params), { params, args })
    await agent.writer.close()
    assert.equal((await agent.reader.read()).done, true)
  })

  test(`spawnAgent reports the exit code of ${kind}`, LIMIT, async (t) => {
    const response = startAgent(t, launcher).request('exit', { code: 3 })
    await assert.rejects(response, { code: 'agent_exited', exitCode: 3 })
  })

  test(`aborting spawnAgent stops the descendants of ${kind}`, LIMIT, async (t) => {
    const server = createTcpServer()
    const port = await listen(t, server)
    const agent = startAgent(t, launcher)
    const [[socket]] = await Promise.all([once(server, 'connection'), agent.request('startTool', { port })])
    t.after(() => socket.destroy())
    // The connection of a killed process may be reset.
    socket.on('error', () => {}).resume()
    agent.abort()
    await new Promise((closed) => socket.once('close', closed))
    assert.equal((await agent.reader.read()).done, true)
  })
}

test('spawnAgent reports a missing command', LIMIT, async (t) => {
  await assert.rejects(startAgent(t, ['missing-smoke-agent']).reader.read(), { code: 'spawn_failed' })
})
