/** The job server of docs/guides/jobs.md on PostgreSQL, in several processes. */

import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { beforeAll, expect, test } from 'vitest'
import { connectBus } from '../../src/client/index.ts'
import { link, usePackedProject } from '../package/support/project.ts'
import { printedCode } from '../support/manual/printed.ts'
import { describeWithDatabases, sql } from '../support/postgres/bus.ts'
import { expectExit, replaced } from './shutdown-scene.ts'
import { describeHost, execute, serve } from './support.ts'

const create = async (url: string) => (await fetch(`${url}/jobs`, { method: 'POST' })).text()

async function outputOf(url: string, id: string): Promise<unknown[]> {
  const output: unknown[] = []
  for await (const frame of connectBus(`${url}/jobs/${id}`, { lastEventId: 0 })) {
    if (frame.id !== undefined) output.push(frame.data)
  }
  return output
}

const LOOKUP = `=> {
  const user = await sleep(1, _req.headers.cookie ?? 'ann')
  if (user === 'outage') throw new Error('the session store is down')
  return user === 'visitor' ? undefined : user
}`

describeHost('persistent-jobs.ts', () => {
  const project = usePackedProject()
  beforeAll(() => link(project(), 'pg'))

  describeWithDatabases('on PostgreSQL', (databases) => {
    /** By default, its jobs run until they are stopped. */
    async function start(DATABASE_URL: string, PROCESS_NAME: string, stepMs = 3_600_000) {
      const { directory } = project()
      const code = printedCode('guides/jobs.md', 'persistent-jobs.ts')
      await writeFile(
        join(directory, 'jobs.mts'),
        replaced(replaced(code, 'sleep(1000, word', `sleep(${stepMs}, word`), "=> 'demo'", LOOKUP),
      )
      return serve(directory, ['jobs.mts'], { DATABASE_URL, PROCESS_NAME })
    }

    test('refuses a visitor and another user, and outlives a failed lookup', async () => {
      const { url } = await start(await databases.create(), 'a')
      const id = await create(url)
      const statuses = []
      for (const cookie of ['visitor', 'outage', 'bo', 'ann'])
        statuses.push((await fetch(`${url}/jobs/${id}`, { headers: { cookie } })).status)
      expect(statuses).toEqual([401, 503, 404, 200])
    })

    test('serves a job until its log expires, and then responds with 410', async () => {
      const database = await databases.create()
      const first = await start(database, 'a', 1)
      const id = await create(first.url)
      expect(await outputOf(first.url, id)).toEqual(['one ', 'two ', 'three', 'complete'])
      await expect(outputOf(first.url, 'unknown')).rejects.toMatchObject({ status: 404 })
      first.terminate()
      await expectExit(first)

      await sql(database, "update resumable_bus.logs set expires_at = now() - interval '1 hour'")
      await expect(outputOf((await start(database, 'a')).url, id)).rejects.toMatchObject({ status: 410 })
    })

    test('a second start on the same port leaves the running jobs alone', async () => {
      const database = await databases.create()
      const { url, port } = await start(database, 'main')
      const id = await create(url)
      const command = [`DATABASE_URL=${database}`, `PORT=${port}`, 'node', 'jobs.mts']
      await expect(execute(project().directory, 'env', ...command)).rejects.toThrow('EADDRINUSE')
      await fetch(`${url}/jobs/${id}`, { method: 'DELETE' })
      expect(await outputOf(url, id)).toEqual(['stopped'])
    })

    test('another process sees a job stop, shut down and crash', async () => {
      const database = await databases.create()
      const [other, runner] = [await start(database, 'a'), await start(database, 'b')]
      const [stopped, interrupted] = [await create(runner.url), await create(runner.url)]
      await fetch(`${other.url}/jobs/${stopped}`, { method: 'DELETE' })
      expect(await outputOf(other.url, stopped)).toEqual(['stopped'])

      runner.terminate()
      await expectExit(runner)
      expect(await outputOf(other.url, interrupted)).toEqual(['restarting'])

      const crashing = await start(database, 'b')
      const lost = await create(crashing.url)
      crashing.terminate('SIGKILL')
      await crashing.exited
      await start(database, 'b')
      expect(await outputOf(other.url, lost)).toEqual(['failed'])
    })
  })
})
