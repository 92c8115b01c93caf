/** A failover to a standby that has streamed from its primary. */

import { execFileSync } from 'node:child_process'
import { appendFileSync, readdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { handleEvents } from '../../../src/extensions/router/index.ts'
import { range } from '../../support/bus/frames.ts'
import { publishTogether } from '../../support/log/shared-bus.ts'
import { chaosProxy } from '../../support/network/chaos-proxy.ts'
import { node, sql } from '../../support/postgres/bus.ts'
import { describeOnPostgres, PostgresServer } from '../../support/postgres/server.ts'
import { until } from '../../support/until.ts'

const evaluate = async ({ url }: PostgresServer, expression: string) =>
  (await sql(url, `select (${expression}) as value`))[0]?.value

async function startPair(): Promise<{ primary: PostgresServer; standby: PostgresServer }> {
  const [primary, standby] = [await PostgresServer.start(), await PostgresServer.start()]
  const from = await evaluate(primary, "current_setting('data_directory')")
  const to = await evaluate(standby, "current_setting('data_directory')")
  await sql(primary.url, "select pg_create_physical_replication_slot('standby', true)")
  await Promise.all([primary.stop(), standby.kill()])
  appendFileSync(join(from, 'pg_hba.conf'), 'host replication all 127.0.0.1/32 trust\n')
  for (const name of readdirSync(to)) rmSync(join(to, name), { recursive: true })
  execFileSync('cp', ['-Rp', `${from}/.`, to])
  appendFileSync(
    join(to, 'postgresql.auto.conf'),
    `primary_conninfo = 'host=127.0.0.1 port=${primary.port} user=postgres'\nprimary_slot_name = 'standby'\n`,
  )
  standby.demote()
  await primary.up()
  await standby.up()
  return { primary, standby }
}

describeOnPostgres('a promoted standby', () => {
  it('has the position and the backlog of a running handler, which repeats only what the standby lacked', async () => {
    const { primary, standby } = await startPair()
    const proxy = await chaosProxy(primary.port)
    const { bus } = await node(primary.url.replace(`${primary.port}`, `${proxy.port}`))
    const { epoch } = bus
    const ids: number[] = []
    const faults: unknown[] = []
    const pauseIds = new Set([50, 60])
    let resume = () => {}
    onTestFinished(() => resume())
    const mails = handleEvents(
      bus,
      { type: 'order', storeAs: 'mails', lastEventId: 0, onError: (error) => faults.push(error) },
      async ({ id }) => {
        ids.push(id)
        if (!pauseIds.delete(id)) return
        await new Promise<void>((resolve) => {
          resume = resolve
        })
      },
    )
    await Promise.all(range(1, 100).map(() => bus.publish({ type: 'order' })))
    await until(() => ids.includes(50))
    // The remaining orders leave the ring.
    await publishTogether(bus, 10_000)
    const written = await evaluate(primary, 'pg_current_wal_lsn()')
    await expect.poll(() => evaluate(standby, `pg_last_wal_replay_lsn() >= '${written}'`)).toBe(true)

    await sql(standby.url, "alter system set primary_conninfo = ''")
    await sql(standby.url, 'select pg_reload_conf()')
    await expect.poll(() => evaluate(primary, 'exists (select from pg_stat_replication)')).toBe(false)
    resume()
    await until(() => ids.includes(60))

    await primary.kill()
    await sql(standby.url, 'select pg_promote()')
    proxy.target = standby.port
    await until(() => bus.epoch !== epoch, 'the new epoch', 30_000)
    resume()
    await bus.publish({ type: 'order' })
    await until(() => mails.position === 10_101, 'the handler to catch up', 40_000)
    expect([ids, faults]).toEqual([[...range(1, 60), ...range(50, 100), 10_101], []])
    expect(mails.epoch).toBe(bus.epoch)
  })
})
