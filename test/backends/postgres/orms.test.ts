/** Prisma needs a generated client, so test/hosts/prisma.test.ts has its tests. */

import { drizzle, type NodePgDatabase } from 'drizzle-orm/node-postgres'
import { pgTable, text } from 'drizzle-orm/pg-core'
import { CamelCasePlugin, Kysely, PostgresDialect, sql, type Transaction } from 'kysely'
import { describe, expect, expectTypeOf, it } from 'vitest'
import type { PostgresBus } from '../../../src/backends/postgres/index.ts'
import { Follower } from '../../support/log/shared-bus.ts'
import { describeWithDatabases, heard, node, poolOf, uniqueName } from '../../support/postgres/bus.ts'
import { itPublishesWith } from '../../support/postgres/orm.ts'

type Client = Parameters<PostgresBus['publishIn']>[0]
type DrizzleTransaction = Parameters<Parameters<NodePgDatabase['transaction']>[0]>[0]
type Tables = { messages: { text: string } }

expectTypeOf<NodePgDatabase>().not.toExtend<Client>()
expectTypeOf<Kysely<Tables>>().not.toExtend<Client>()

describeWithDatabases('publishIn', (databases) => {
  describe('with Drizzle', () => {
    const messages = pgTable('messages', { text: text().notNull() })

    itPublishesWith<DrizzleTransaction>(databases, (url) => {
      const db = drizzle(poolOf(url))
      return {
        db,
        transaction: (run) => db.transaction(run),
        savepoint: (tx, run) => tx.transaction(run),
        insert: (tx, text) => tx.insert(messages).values({ text }),
      }
    })
  })

  describe('with Kysely', () => {
    const connect = (url: string) =>
      new Kysely<Tables>({
        dialect: new PostgresDialect({ pool: poolOf(url) }),
        plugins: [new CamelCasePlugin()],
      })

    itPublishesWith<Transaction<Tables>>(databases, (url) => {
      const db = connect(url)
      return {
        db,
        transaction: (run) => db.transaction().execute(run),
        async savepoint(tx, run) {
          const name = sql.id(uniqueName())
          await sql`savepoint ${name}`.execute(tx)
          await run(tx).catch(async (error) => {
            await sql`rollback to ${name}`.execute(tx)
            throw error
          })
          await sql`release ${name}`.execute(tx)
        },
        insert: (tx, text) => tx.insertInto('messages').values({ text }).execute(),
      }
    })

    it('takes a transaction that is committed by hand', async () => {
      const url = await databases.create()
      const { bus } = await node(url)
      const follower = new Follower(bus)
      const db = connect(url)
      for (const ending of ['rollback', 'commit'] as const) {
        const tx = await db.startTransaction().execute()
        await bus.publishIn(tx, { type: 'said', data: ending })
        await tx[ending]().execute()
      }
      expect(await heard(follower, 1)).toEqual(['commit'])
    })
  })
})
