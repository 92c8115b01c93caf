import { existsSync, realpathSync, writeFileSync } from 'node:fs'
import { dirname } from 'node:path'
import { client } from '@agentclientprotocol/sdk'
import { expect, onTestFinished, test } from 'vitest'
import { createAcpBridge, createAcpHttpStream } from '../../../../src/integrations/acp/index.ts'
import { spawnAgent } from '../../../../src/server/node/index.ts'
import { settle, until } from '../../../support/until.ts'
import { isRunning, notification, readAll, start, temporaryPath } from './agents.ts'
import { launcherOf, nodeArgs } from './scripts.ts'

test('the bridge serves a spawned agent, and closing it ends an agent behind a launcher', async () => {
  const agent = `stayBusy(); onLine((text) => console.log(JSON.stringify({
    jsonrpc: '2.0', id: JSON.parse(text).id, result: { protocolVersion: 1, _meta: { pid: process.pid } },
  })))`
  const bridge = createAcpBridge({
    connectAgent: ({ signal }) => spawnAgent(process.execPath, nodeArgs(launcherOf(agent)), { signal }),
  })
  const connection = client().connect(
    createAcpHttpStream('http://localhost/acp', {
      fetch: (url, init) => bridge.handleRequest(new Request(url, init)),
    }),
  )
  onTestFinished(() => connection.close())
  const { _meta } = await connection.agent.request('initialize', { protocolVersion: 1 })
  expect(isRunning(_meta?.pid as number)).toBe(true)
  await bridge.close()
  await until(() => !isRunning(_meta?.pid as number))
})

test('the SDK takes the stream, and its request fails with the exit code', async () => {
  const { agent } = client().connect(spawnAgent(process.execPath, ['-e', 'process.exit(4)']))
  await expect(agent.request('initialize', { protocolVersion: 1 })).rejects.toThrow('exited with code 4')
})

test('args, env and cwd reach the agent unchanged', async () => {
  const args = ['two words', '$HOME', '"; echo *', '']
  const cwd = realpathSync(dirname(temporaryPath()))
  // Not PATH, which Windows always passes on.
  expect(process.env.VITEST).toBeDefined()
  const script = 'send([process.argv.slice(1), process.env.ONLY, process.env.VITEST, process.cwd()])'
  expect(await start(script, { cwd, env: { ONLY: 'this' } }, args).next()).toEqual([args, 'this', null, cwd])
})

test('messages pass both ways in order, and exit code 0 after closing stdin is no error', async () => {
  const { readable, writable } = spawnAgent(process.execPath, ['-e', 'process.stdin.pipe(process.stdout)'])
  const writer = writable.getWriter()
  const messages = ['a\nb', '\u2028', '€😀'.repeat(100_000), 4].map(notification)
  for (const message of messages) void writer.write(message)
  void writer.close()
  expect(await readAll(readable.getReader())).toEqual({ messages, error: undefined })
})

test('only JSON-RPC lines are delivered, with any line ending or none', async () => {
  const response = { jsonrpc: '2.0', id: 0, result: null }
  const skipped = [
    'Starting…',
    '',
    '{"jsonrpc":',
    'null',
    '{"level":"info","id":1,"method":"GET"}',
    '{"jsonrpc":"2.0"}',
    JSON.stringify([response]),
  ]
  const [first, last] = [notification(1), notification(2)]
  const text = `\uFEFF${JSON.stringify(first)}\r\n${skipped.join('\n')}\n${JSON.stringify(response)}\n${JSON.stringify(last)}`
  const { reader } = start(`process.stdout.write(${JSON.stringify(text)})`)
  expect((await readAll(reader)).messages).toEqual([first, response, last])
})

test('a message may follow terminal codes', async () => {
  const codes = [
    '\x07',
    '\x1b(B\x1b[m',
    '\x1b]0;Tïtle {1}\x07',
    '\x1b]9;4;0\x1b\\',
    '\x1b[?25l\r\x1b[2K \x1b[38;5;1m',
    '\x1b[2 q\b\0',
  ]
  const { reader } = start(`for (const code of ${JSON.stringify(codes)}) console.log(code + line(code))`)
  expect((await readAll(reader)).messages).toEqual(codes.map(notification))
})

test('a million terminal codes, complete or not, block nothing', async () => {
  const codes = JSON.stringify(['\x1b]', '\x1b[', '\x1b[0m'])
  const { reader } = start(`for (const code of ${codes}) console.log(code.repeat(1e6) + line(code))`)
  expect((await readAll(reader)).messages).toEqual([notification('\x1b[0m')])
})

test('a character may be split across chunks', async () => {
  const { next, writer } = start(`
    const bytes = Buffer.from(line('first') + '\\n' + line('😀') + '\\n')
    const middle = bytes.indexOf('😀') + 2
    process.stdout.write(bytes.subarray(0, middle))
    onLine(() => process.stdout.write(bytes.subarray(middle)))`)
  expect(await next()).toBe('first')
  await writer.write(notification('continue'))
  expect(await next()).toBe('😀')
})

test.each([100, 300_000])('a line may have maxLineBytes (%i), and no more', async (maxLineBytes) => {
  const padding = maxLineBytes - JSON.stringify(notification('')).length
  const script = `send('x'.repeat(${padding})); send('x'.repeat(${padding - 1}) + 'é'); send('later')`
  expect(await readAll(start(script, { maxLineBytes }).reader)).toMatchObject({
    messages: [notification('x'.repeat(padding))],
    error: { code: 'too_large', message: expect.stringContaining(`${maxLineBytes} bytes (maxLineBytes)`) },
  })
})

test('a line that never ends stops the agent at 32 MiB', async () => {
  const { next, reader } = start(
    'stayBusy(); send(process.pid); process.stdout.write(Buffer.alloc(2 ** 25 + 1))',
  )
  const pid = await next()
  await expect(reader.read()).rejects.toThrow('more than 33554432 bytes')
  await until(() => !isRunning(pid))
})

test('an agent cannot write faster than its messages are read', async () => {
  const path = temporaryPath()
  const { next } = start(`
    const write = (n) => n === 400
      ? fs.writeFileSync(${JSON.stringify(path)}, '')
      : process.stdout.write(line([n, 'x'.repeat(10000)]) + '\\n', () => write(n + 1))
    write(0)`)
  for (let n = 0; n < 400; n++) {
    expect((await next())[0]).toBe(n)
    if (n >= 200) continue
    await settle(1)
    expect(existsSync(path)).toBe(false)
  }
  await until(() => existsSync(path))
})

test('a write waits until the agent reads', async () => {
  const path = temporaryPath()
  const { next, writer } = start(
    `setInterval(() => fs.existsSync(${JSON.stringify(path)}) && process.stdin.resume(), 10); send('started')`,
  )
  let isWritten = false
  void writer.write(notification('x'.repeat(4_000_000))).then(() => (isWritten = true))
  await next()
  expect(isWritten).toBe(false)
  writeFileSync(path, '')
  await until(() => isWritten)
})
