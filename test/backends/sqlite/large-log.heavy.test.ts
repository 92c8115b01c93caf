import { expect, onTestFinished, test, vi } from 'vitest'
import { Program } from '../../support/programs.ts'
import { TestFile } from '../../support/sqlite/bus.ts'

vi.setConfig({ testTimeout: 120_000 })

test('a log of ten times maxTotalBytes opens, projects and replays under the heap cap of its writer', async () => {
  vi.stubEnv('NODE_OPTIONS', '--max-old-space-size=56 --max-semi-space-size=2')
  onTestFinished(() => void vi.unstubAllEnvs())
  const file = TestFile.forTest()
  for (const [storeAs, published] of [
    ['first', 4000],
    ['second', 0],
  ] as const) {
    const program = await Program.start('backends/sqlite/programs/large-log.ts', file.path, storeAs)
    expect(await program.said()).toEqual({ published, reduced: 4000, replayed: 4000 })
    await program.over
  }
})
