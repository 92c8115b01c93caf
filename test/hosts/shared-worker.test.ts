/** The shared worker of docs/guides/handlers.md as printed, in several processes. */

import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { transformSync } from 'esbuild'
import { beforeAll, describe, expect, test } from 'vitest'
import { link, usePackedProject } from '../package/support/project.ts'
import { printedCode, printedSql } from '../support/manual/printed.ts'
import { node, sql } from '../support/postgres/bus.ts'
import { describeOnPgBouncer, PostgresServer, startPgBouncer } from '../support/postgres/server.ts'
import { replaced } from './shutdown-scene.ts'
import { describeHost, serve } from './support.ts'

const PAGE = 'guides/handlers.md'

/** Records each call. The replica `HANGS` never returns from one, and `FAILS` throws. */
const REPLICA = `
import { createServer } from 'node:http'
import pg from 'pg'
import { createPostgresBus } from 'resumable-bus/postgres'
import { chargeOrders } from './payments.mjs'

const { DIRECT_URL, DATABASE_URL, REPLICA } = process.env
const pool = new pg.Pool({ connectionString: DATABASE_URL, max: 1 })
const bus = await createPostgresBus({ pool, listenPool: new pg.Pool({ connectionString: DIRECT_URL }), key: 'orders' })
const stop = new AbortController()
process.on('SIGTERM', () => stop.abort())
createServer().listen(0, '127.0.0.1')
await chargeOrders(bus, pool, async (order) => {
  if (REPLICA === 'FAILS') throw new Error('declined')
  await pool.query('insert into charges (number) values ($1)', [order])
  if (REPLICA === 'HANGS') await new Promise(() => {})
}, stop.signal)
process.exit()`

describeHost('shared-worker.ts', () => {
  const project = usePackedProject()

  beforeAll(async () => {
    await link(project(), 'pg')
    const files = {
      'shared-worker.mjs': printedCode(PAGE, 'shared-worker.ts'),
      'payments.mjs': replaced(printedCode(PAGE, 'payments.ts'), 'worker.ts', 'worker.mjs'),
      'replica.mjs': REPLICA,
    }
    for (const [name, source] of Object.entries(files)) {
      await writeFile(join(project().directory, name), transformSync(source, { loader: 'ts' }).code)
    }
  })

  describeOnPgBouncer('on PostgreSQL', () => {
    describe.each(['directly', 'through PgBouncer'])('%s', (route) => {
      async function deploy() {
        const { url } = await PostgresServer.start()
        await sql(url, `${printedSql(PAGE, 'create table')} create table charges (call serial, number int)`)
        const DATABASE_URL = route === 'directly' ? url : await startPgBouncer(url, 'transaction')
        const { bus } = await node(url, { key: 'orders' })
        const orders: number[] = []
        return {
          url,
          orders,
          order: () => bus.publish({ type: 'order', data: orders.push(orders.length + 1) }),
          start: (REPLICA = '') =>
            serve(project().directory, ['replica.mjs'], { DIRECT_URL: url, DATABASE_URL, REPLICA }),
          charges: async () =>
            (await sql(url, 'select number from charges order by call')).map(({ number }) => number),
        }
      }

      test('charges each order once and in order, through a rolling deploy', async () => {
        const { orders, order, start, charges } = await deploy()
        for (const old of [await start(), await start()]) {
          await start()
          for (let n = 0; n < 60; n++) {
            await order()
            if (n === 30) old.terminate()
          }
          expect(await old.exited).toBe(0)
        }
        await expect.poll(charges).toEqual(orders)
      })

      test('retries a failed call elsewhere, renews a claim, and repeats only the call of a killed process', async () => {
        const { url, order, start, charges } = await deploy()
        for (const _ of [1, 2]) await order()
        const failing = await start('FAILS')
        await expect.poll(failing.output).toContain('declined')
        const hanging = await start('HANGS')
        await expect.poll(charges).toEqual([1])
        const claimedAt = () => sql(url, 'select claimed_at::text from cursors')
        const first = await claimedAt()
        await start()
        await expect.poll(claimedAt).not.toEqual(first)
        expect(await charges()).toEqual([1])

        hanging.terminate('SIGKILL')
        await hanging.exited
        await sql(url, "update cursors set claimed_at = claimed_at - interval '30 s'")
        await expect.poll(charges).toEqual([1, 1, 2])
      })
    })
  })
})
