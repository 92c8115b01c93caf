import { readdirSync, readFileSync } from 'node:fs'
import { defineConfig } from 'vitest/config'

/** A script of Redis is imported as its text, as the build does it. */
const lua = {
  name: 'lua',
  transform: (code: string, id: string) =>
    id.endsWith('.lua') ? `export default ${JSON.stringify(code)}` : undefined,
}

/** Real clients through hundreds of cuts, and processes that die: seconds each. */
const LONG_FETCH_TESTS = 'test/fetch/{clients,processes}.test.ts'

/** Folders with a project of their own. */
const OTHER_FOLDERS = ['package', 'runtimes', 'demo', 'hosts', 'agents']

const unitTests = readdirSync(new URL('test', import.meta.url), { withFileTypes: true })
  .filter((entry) => entry.isDirectory() && !OTHER_FOLDERS.includes(entry.name))
  .flatMap(({ name }) =>
    readdirSync(new URL(`test/${name}`, import.meta.url)).map((file) => `test/${name}/${file}`),
  )
  .filter((path) => path.endsWith('.test.ts'))

/**
 * Tests that fake the clock or count timers get a process of their own. In a shared one, a heartbeat or a retry that an earlier
 * file has left sets its next timer in the middle of such a test, and is counted.
 */
const clockTests = unitTests.filter((path) =>
  /useFakeTimers|fakeClock|fakeTime|activeTimers|getActiveResourcesInfo/.test(
    readFileSync(new URL(path, import.meta.url), 'utf8'),
  ),
)

export default defineConfig({
  plugins: [lua],
  test: {
    // Vitest leaves one core free by default: of two, that is half. Many tests wait for a server most of the time.
    maxWorkers: '100%',
    // Files share their worker and its modules: a new process for each takes longer than most files.
    isolate: false,
    // The limit is for tests that hang. On a busy machine, sound ones take more than the default of five seconds.
    testTimeout: 30_000,
    projects: [
      {
        extends: true,
        test: {
          name: 'unit',
          include: ['test/**/*.test.ts'],
          exclude: [`test/{${OTHER_FOLDERS}}/**`, LONG_FETCH_TESTS, ...clockTests],
        },
      },
      { extends: true, test: { name: 'unit-clock', include: clockTests, isolate: true } },
      {
        extends: true,
        test: {
          name: 'package',
          include: ['test/package/**/*.test.ts'],
          testTimeout: 120_000,
          hookTimeout: 120_000,
        },
      },
      {
        extends: true,
        test: {
          name: 'all',
          include: [
            'test/runtimes/**/*.test.ts',
            'test/demo/**/*.test.ts',
            'test/hosts/*.test.ts',
            LONG_FETCH_TESTS,
          ],
          testTimeout: 120_000,
          hookTimeout: 120_000,
          fileParallelism: false,
        },
      },
      {
        extends: true,
        test: { name: 'agents', include: ['test/agents/**/*.test.ts'], fileParallelism: false },
      },
    ],
  },
})
