import { writeFileSync } from 'node:fs'
import { inspect } from 'node:util'
import { expect, test } from 'vitest'
import { spawnAgent } from '../../../../src/server/node/index.ts'
import { until } from '../../../support/until.ts'
import { isRunning, killAfterTest, notification, readAll, start, temporaryPath } from './agents.ts'
import { BUSY, ENDS_LAUNCHER, launcherOf } from './scripts.ts'

function plainFile(): string {
  const path = temporaryPath()
  writeFileSync(path, '')
  return path
}

test.each<[string, () => { command: string; cwd?: string; value?: string }, string]>([
  ['a missing command', () => ({ command: temporaryPath() }), 'command not found'],
  ['a file that is not executable', () => ({ command: plainFile() }), 'not executable'],
  ['a missing cwd', () => ({ command: 'cat', cwd: temporaryPath() }), 'is not a directory'],
  ['a file as cwd', () => ({ command: 'cat', cwd: plainFile() }), 'is not a directory'],
  ['an invalid variable', () => ({ command: 'cat', value: 'secret\0' }), 'ERR_INVALID_ARG_VALUE'],
])('%s fails both streams, and shows neither args nor env', async (_, setUp, why) => {
  const { command, cwd, value = 'secret' } = setUp()
  const { readable, writable } = spawnAgent(command, ['secret'], { cwd, env: { ...process.env, KEY: value } })
  const { error } = await readAll(readable.getReader())
  expect(error).toMatchObject({ code: 'spawn_failed', message: expect.stringContaining(why) })
  expect(String(error)).toContain(command)
  expect(inspect(error, { depth: null })).not.toContain('secret')
  await expect(writable.getWriter().write(notification(1))).rejects.toBe(error)
})

test.each([
  ['process.exit(3)', 'exited with code 3', 3, null],
  ['process.exit(0)', 'exited with code 0', 0, null],
  ["process.kill(process.pid, 'SIGKILL')", 'was terminated by SIGKILL', null, 'SIGKILL'],
])(
  '%s fails both streams, after messages that were unread at the exit',
  async (end, what, exitCode, signalCode) => {
    const { next, reader, writer } = start(`send(process.pid); onLine(() => { send(1); send(2); ${end} })`)
    const pid = await next()
    await writer.write(notification('exit'))
    await until(() => !isRunning(pid))
    const error = {
      code: 'agent_exited',
      message: `the agent "${process.execPath}" ${what}`,
      exitCode,
      signalCode,
    }
    await expect(writer.write(notification('x'.repeat(1_000_000)))).rejects.toMatchObject(error)
    expect(await readAll(reader)).toMatchObject({ messages: [notification(1), notification(2)], error })
  },
)

test('a non-zero exit is an error even after stdin was closed', async () => {
  const { reader, writer } = start("process.stdin.resume().on('end', () => process.exit(5))")
  await writer.close()
  await expect(reader.read()).rejects.toMatchObject({ code: 'agent_exited', exitCode: 5 })
})

test('an agent that closes its pipes is reported and stopped', async () => {
  const { next, reader, writer } = start(
    `stayBusy(); fs.closeSync(0); fs.writeSync(1, line(process.pid)); fs.closeSync(1)`,
  )
  const pid = await next()
  await Promise.all([
    expect(reader.read()).rejects.toThrow('closed its stdout'),
    expect(writer.write(notification(1))).rejects.toMatchObject({ code: 'agent_exited' }),
  ])
  await until(() => !isRunning(pid))
})

test("a launcher's exit is reported, and ends the child that holds the pipes", async () => {
  const { next, reader } = start(launcherOf(`${BUSY}; ${ENDS_LAUNCHER}`))
  const pid = killAfterTest(await next())
  await expect(reader.read()).rejects.toMatchObject({ code: 'agent_exited', exitCode: 7 })
  await until(() => !isRunning(pid))
})

test("a launcher's exit is reported while a process outside its group holds the pipes", async () => {
  const { next, reader } = start(launcherOf(`${BUSY}; ${ENDS_LAUNCHER}`, { detached: true }))
  const pid = killAfterTest(await next())
  await expect(reader.read()).rejects.toMatchObject({ code: 'agent_exited', exitCode: 7 })
  expect(isRunning(pid)).toBe(true)
})

test.each<[unknown[], string]>([
  [[], 'command must be of type string'],
  [[''], 'command must not be empty'],
  [['cat', { cwd: '.' }], 'args must be an array of strings'],
  [['cat', ['a', 1]], 'args[1] must be of type string'],
  [['cat', ['a\0']], 'args[0] must not contain a null byte'],
  [['cat', [], null], 'options must be'],
  [['cat', [], { signal: new AbortController() }], 'signal must be an AbortSignal'],
  [['cat', [], { env: 'A=1' }], 'env must be'],
  [['cat', [], { cwd: 1 }], 'cwd must be'],
  [['cat', [], { maxLineBytes: Infinity }], 'maxLineBytes must be an integer from 1 to 268435456'],
])('invalid arguments throw: %j', (args, message) => {
  expect(() => spawnAgent(...(args as [string]))).toThrow(
    expect.objectContaining({ code: 'invalid_argument', message: expect.stringContaining(message) }),
  )
})

test('an abort stops an agent that ignores the end of its input', async () => {
  const stop = new AbortController()
  const pid = killAfterTest(await start(BUSY, { signal: stop.signal }).next())
  stop.abort()
  await until(() => !isRunning(pid))
})
