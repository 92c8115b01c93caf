import { defineConfig } from 'vitest/config'

/** Lua and SQL files are imported as their text, as in the build. */
const scripts = {
  name: 'scripts',
  transform: (code: string, id: string) =>
    /\.(lua|sql)$/.test(id) ? `export default ${JSON.stringify(code)}` : undefined,
}

/** Real clients through hundreds of cuts, and processes that die: seconds each. */
const LONG_FETCH_TESTS = 'test/fetch/{clients,processes}.test.ts'

/** Folders with a project of their own. */
const OTHER_FOLDERS = 'test/{package,runtimes,demo,hosts,agents}/**'

/**
 * Files that fake the clock or count timers get their own process. In a shared one, a heartbeat or retry left by an earlier file
 * would schedule its next timer in the middle of such a test.
 */
const CLOCK_TESTS = 'test/**/*.clock.test.ts'

/** Files that start Redis or PostgreSQL. */
const SERVER_TESTS = ['test/{redis,postgres,compatibility}/**', 'test/**/*{redis,postgres}.test.ts']

/** Files that take about three seconds or more. */
const SLOW_TESTS = [
  'test/*/{cuts,socket-cuts,chaos}.*',
  'test/acp/{back-pressure,bad-input,client-history,client-retries}.*',
  'test/core/garbage.*',
  'test/fetch/frameworks.*',
  'test/log/model.*',
  'test/mcp/{bounds,sdk}.*',
  'test/node/{channel-memory,stalls}.*',
  'test/sqlite/{kills,life,losses,sharing,size}.*',
]

/** `--mode fast` is `npm run test:fast`. */
const excludedFromUnit = (mode: string): string[] => [
  OTHER_FOLDERS,
  LONG_FETCH_TESTS,
  ...(mode === 'fast' ? [...SERVER_TESTS, ...SLOW_TESTS] : []),
]

export default defineConfig(({ mode }) => ({
  plugins: [scripts],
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
          exclude: [...excludedFromUnit(mode), CLOCK_TESTS],
          setupFiles: ['test/support/clock-guard.ts'],
        },
      },
      {
        extends: true,
        test: { name: 'unit-clock', include: [CLOCK_TESTS], exclude: excludedFromUnit(mode), isolate: true },
      },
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
}))
