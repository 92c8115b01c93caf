import { getEventListeners } from 'node:events'
import { existsSync, readFileSync } from 'node:fs'
import { afterEach, expect, onTestFinished, test, vi } from 'vitest'
import { fakeClock } from '../../../support/http/surfaces.ts'
import { settle, until, untilAsync } from '../../../support/until.ts'
import { isRunning, killAfterTest, notification, start, temporaryPath } from './agents.ts'
import { BUSY, ENDS_LAUNCHER, IGNORES_SIGTERM, launcherOf } from './scripts.ts'

const listeners = () => ['exit', 'SIGINT', 'SIGTERM', 'SIGHUP'].map((name) => process.listenerCount(name))
const BEFORE = listeners()
const isCleanedUp = () => String(listeners()) === String(BEFORE)

afterEach(() => until(isCleanedUp))

test('an aborted signal starts no process', async () => {
  const { reader, writer } = start(BUSY, { signal: AbortSignal.abort() })
  expect(process.getActiveResourcesInfo()).not.toContain('ProcessWrap')
  expect(await reader.read()).toEqual({ done: true, value: undefined })
  await expect(writer.write(notification(1))).rejects.toMatchObject({ code: 'aborted' })
})

test.each([true, false])(
  'the agent gets the last messages, and can still write (closed: %s)',
  async (closes) => {
    fakeClock()
    const path = temporaryPath()
    const controller = new AbortController()
    const { next, reader, writer } = start(
      `const received = []
    onLine((text) => received.push(JSON.parse(text).params)).on('close', () =>
      process.stdout.write('x'.repeat(2e6), (error) => fs.writeFileSync(${JSON.stringify(path)}, String(error ?? received))))
    send(process.pid)`,
      { signal: controller.signal },
    )
    const pid = await next()
    const pending = reader.read()
    // Each is larger than the pipe.
    for (const n of [1, 2, 3]) void writer.write({ ...notification(n), padding: 'x'.repeat(500_000) })
    if (closes) void writer.close()
    controller.abort()
    expect((await pending).done).toBe(true)
    await until(() => !isRunning(pid) && isCleanedUp())
    expect(readFileSync(path, 'utf8')).toBe('1,2,3')
  },
)

test.each(['abort', 'cancel'])('%s ends a busy agent, and leaves no timer or later signal', async (how) => {
  const clock = fakeClock()
  const controller = new AbortController()
  const { next, reader } = start(BUSY, { signal: controller.signal })
  const pid = killAfterTest(await next())
  const kill = vi.spyOn(process, 'kill')
  onTestFinished(() => kill.mockRestore())
  if (how === 'abort') controller.abort()
  else await reader.cancel()
  await clock.pass(250)
  await until(isCleanedUp)
  await until(() => clock.timers === 0)
  expect(isRunning(pid)).toBe(false)
  controller.abort()
  await clock.pass(10_000)
  expect(kill.mock.calls.filter(([, signal]) => signal !== 0)).toEqual([[-pid, 'SIGTERM']])
})

test.each([
  ['an agent', (script: string) => script],
  ['the child of a launcher that has exited', launcherOf],
])('%s that ignores SIGTERM gets SIGKILL five seconds later', async (_, wrap) => {
  const clock = fakeClock()
  const path = temporaryPath()
  const script = `process.on('SIGTERM', () => fs.writeFileSync(${JSON.stringify(path)}, '')); ${BUSY}`
  const { next, reader } = start(wrap(script))
  const pid = killAfterTest(await next())
  await reader.cancel()
  await clock.pass(250)
  await until(() => existsSync(path))
  await clock.pass(4950)
  await settle()
  expect(isRunning(pid)).toBe(true)
  await clock.pass(100)
  await until(() => !isRunning(pid))
})

test('what an exited launcher leaves behind is killed without an abort', async () => {
  const clock = fakeClock()
  const pid = killAfterTest(await start(launcherOf(`${IGNORES_SIGTERM}; ${ENDS_LAUNCHER}`)).next())
  await untilAsync(() => clock.pass(1000).then(() => !isRunning(pid)), 'SIGKILL')
  await until(isCleanedUp)
})

test('all agents share one listener for each event of the process', async () => {
  const agents = [1, 2, 3].map(() => start(BUSY))
  expect(listeners()).toEqual(BEFORE.map((count) => count + 1))
  await Promise.all(agents.map(({ reader }) => reader.cancel()))
})

test('aborting `writable` closes stdin, and the exit leaves no listener on the signal', async () => {
  const { signal } = new AbortController()
  const { reader, writer } = start('process.stdin.resume()', { signal })
  await writer.abort()
  expect((await reader.read()).done).toBe(true)
  expect(getEventListeners(signal, 'abort')).toEqual([])
})
