import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { expect, test } from 'vitest'
import { ROOT } from './support/project.ts'

async function outputOf(program: string) {
  const args = ['--input-type=module', '-e', program]
  return (await promisify(execFile)(process.execPath, args, { cwd: join(ROOT, 'examples/router') })).stdout
}

test('the job system of examples/router accepts, rejects, reports progress, cancels, and leaves nothing', async () => {
  const program = join(ROOT, 'examples/router/main.mjs')
  const { stdout, stderr } = await promisify(execFile)(process.execPath, [program])
  const lines = stdout.trim().split('\n')
  const of = (who: string) => lines.filter((line) => line.startsWith(who)).map((line) => line.slice(9))
  expect(stderr).toBe('')
  expect(of('job.1')).toEqual([
    'progress 1/3 fetch',
    'progress 2/3 parse',
    'progress 3/3 store',
    'done',
    'ended { cancelled: false }',
  ])
  expect(of('job.2')).toEqual(['progress 1/3 fetch', 'done', 'ended { cancelled: true }'])
  expect(of('refused')).toEqual(['unknown step: guess', 'job.2 is not running'])
  expect(of('audit')).toEqual([
    'commands.start job.1',
    'commands.start job.2',
    'commands.cancel job.2',
    'commands.start job.3',
    'commands.cancel job.2',
  ])
  expect(lines.at(-1)).toBe('left     0 subscribers')
})

test('a cancel in examples/router does not overtake its start', async () => {
  const program = `
    import { EventBus } from 'resumable-bus'
    import { JobClient, startWorker } from './jobs.mjs'
    const bus = new EventBus()
    startWorker(bus, { wait: () => new Promise(() => {}) })
    const jobs = new JobClient(bus)
    const starts = ['a', 'b', 'c'].map((name) => jobs.command('start', name, { steps: ['wait'] }))
    const replies = bus.subscribe({ filter: ({ path, type }) => path === 'c' && !type.startsWith('commands') })
    await Promise.allSettled([...starts, jobs.command('cancel', 'c')])
    console.log((await replies.next()).value.type, (await replies.next()).value.type)
    process.exit()`
  expect(await outputOf(program)).toBe('accepted accepted\n')
})

test('a job in examples/router gets its own result on a path that an earlier job has used', async () => {
  const program = `
    import { EventBus } from 'resumable-bus'
    import { JobClient, startWorker } from './jobs.mjs'
    const bus = new EventBus()
    bus.publish({ system: 'jobs', type: 'done', path: 'job.1', data: { cancelled: true } })
    startWorker(bus, {})
    const jobs = new JobClient(bus)
    console.log(await jobs.finished(await jobs.start([], () => {})))
    process.exit()`
  expect(await outputOf(program)).toBe('{ cancelled: false }\n')
})
