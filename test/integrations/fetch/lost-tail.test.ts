import { expect, test, vi } from 'vitest'
import { createLogBus } from '../../../src/backends/log/index.ts'
import { resumable } from '../../../src/integrations/fetch/index.ts'
import { scripted } from '../../support/fetch/answers.ts'
import { command, keyed, MARK, outcome } from '../../support/fetch/requests.ts'
import { MemoryServer } from '../../support/log/memory-log.ts'
import { until } from '../../support/until.ts'

/** The backend loses the second half of a response. Returns what another process then serves. */
async function resumeAfterLoss(isNoticedInTime: boolean) {
  const [server, processes] = [new MemoryServer(), new MemoryServer()]
  const { calls, handler } = scripted()
  const open = (id: string) => createLogBus((id === 'processes' ? processes : server).log())
  const [writer, reader] = [resumable(handler, { open }), resumable(handler, { open })]
  const first = await writer(keyed(command('start')))
  const storedTypes = () => server.stored?.entries.map(({ json }) => JSON.parse(json).type).join()
  calls[0]?.write('Delete the files')
  await until(() => storedTypes() === 'claim,head,bytes')
  const backup = structuredClone(server.stored)
  calls[0]?.write(' after the backup')
  await until(() => storedTypes() === 'claim,head,bytes,bytes')
  await new Promise(setImmediate)
  await new Promise(setImmediate)
  server.kill()
  server.stored = backup
  if (!isNoticedInTime) calls[0]?.end()
  await new Promise(setImmediate)
  server.up()
  if (isNoticedInTime) {
    await until(() => storedTypes() === 'claim,head,bytes,repeat,bytes')
    calls[0]?.end()
  }
  await first.text()
  const text = await (await reader(keyed(command('resume', MARK, first)))).text()
  await Promise.all([writer.drain(), reader.drain()])
  return text
}

test('a run stores its bytes again after the backend has lost them', async () => {
  expect(await resumeAfterLoss(true)).toBe(`Delete the files after the backup\0${MARK}`)
})

test('a run that ends before it notices the loss is not served as complete', async () => {
  expect(await resumeAfterLoss(false)).toBe('Delete the files\0')
})

test('a process that cannot replay the log of a run does not call the handler again', async () => {
  const [server, processes] = [new MemoryServer(), new MemoryServer()]
  const handler = vi.fn(() => new Response('text'))
  const route = (replaced = {}) =>
    resumable(handler, {
      open: (id) => createLogBus(id === 'processes' ? processes.log() : { ...server.log(), ...replaced }),
    })
  const read = () => Promise.reject(Object.assign(new Error('denied'), { code: 'denied' }))
  const [writer, reader] = [route(), route({ read })]
  expect(await outcome(writer(keyed()))).toBe('200 text')
  expect(await outcome(reader(keyed()))).toBe('410 writer_lost')
  expect(handler).toHaveBeenCalledOnce()
  await Promise.all([writer.drain(), reader.drain()])
})
