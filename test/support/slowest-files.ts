import type { Reporter, TestModule } from 'vitest/node'

const COUNT = 10

/** Prints where a run has spent its time. Files run in parallel, so their total exceeds that of the run. */
export default class SlowestFiles implements Reporter {
  onTestRunEnd(modules: readonly TestModule[]): void {
    const files = modules.map((module) => {
      const { collectDuration, duration } = module.diagnostic()
      return {
        name: `${module.relativeModuleId} (${module.project.name})`,
        seconds: (collectDuration + duration) / 1000,
      }
    })
    const total = files.reduce((sum, { seconds }) => sum + seconds, 0)
    console.log(`Slowest of ${files.length} files, which took ${total.toFixed(0)} s together:`)
    for (const { name, seconds } of files.sort((a, b) => b.seconds - a.seconds).slice(0, COUNT)) {
      console.log(`${seconds.toFixed(1).padStart(8)} s  ${name}`)
    }
  }
}
