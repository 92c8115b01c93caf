import { expect, test } from 'vitest'
import { Program } from '../../../support/programs.ts'
import { until } from '../../../support/until.ts'
import { isRunning, killAfterTest } from './agents.ts'

test.each<[string, string, number | string]>([
  ['empty event loop', 'SIGTERM', 0],
  ['process.exit()', 'SIGTERM', 2],
  ['uncaught exception', 'SIGTERM', 1],
  ['unhandled signal', 'SIGINT', 'SIGINT'],
  ['unhandled signal', 'SIGTERM', 'SIGTERM'],
  ['unhandled signal', 'SIGHUP', 'SIGHUP'],
  ['handled signal', 'SIGTERM', 3],
  ['twice handled signal', 'SIGTERM', 3],
  ['emitted signal', 'SIGINT', 3],
  ['second signal', 'SIGINT', 'SIGINT'],
  ['signal that its last listener raises again', 'SIGINT', 'SIGINT'],
])(
  'no agent outlives a server, which ends as it would without one: %s (%s)',
  async (ending, signal, status) => {
    const server = await Program.start('server/node/spawn-agent/server.ts', ending, signal)
    const pid = killAfterTest(await server.said<number>())
    server.send('end')
    expect(await server.over).toBe(status)
    await until(() => !isRunning(pid))
  },
)
