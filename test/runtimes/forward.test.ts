import { expect, test } from 'vitest'
import { copyPrograms, run, usePackedProject } from '../package/support/project.ts'
import { runtime, SKIPPED } from './installed.ts'

const project = usePackedProject()

test.skipIf(SKIPPED !== undefined)(
  'a shutdown ends the streams of forward.ts on Deno, also after a garbage collection',
  async () => {
    await copyPrograms(project(), 'test/runtimes')
    const flags = ['--no-lock', '--allow-read=.', '--allow-net=127.0.0.1', '--v8-flags=--expose-gc']
    const { stdout } = await run(project(), runtime('deno'), ['run', ...flags, 'forward.mjs'])
    expect(stdout).toBe('200 cut\n')
  },
)
