import { expect, test } from 'vitest'
import { ROOT } from '../package/support/project.ts'
import { runtime, SKIPPED } from '../runtimes/installed.ts'
import { execute } from './support.ts'

test.skipIf(SKIPPED)('the GitHub workflows pass actionlint', async () => {
  const workflows = ['ci', 'publish', 'site'].map((name) => `.github/workflows/${name}.yml`)
  expect(await execute(ROOT, runtime('actionlint'), ...workflows)).toBe('')
})
