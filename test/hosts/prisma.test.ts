/** `publishIn` with a generated Prisma client, and the Prisma recipe of docs/backends/postgres.md. */

import { execFile } from 'node:child_process'
import { symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { beforeAll, expect, it, onTestFinished } from 'vitest'
import type { OrmTransaction, PostgresBus } from '../../src/backends/postgres/index.ts'
import { compile, textOf } from '../package/support/compile.ts'
import { link, usePackedProject } from '../package/support/project.ts'
import { Follower } from '../support/log/shared-bus.ts'
import { describeWithDatabases, heard, node, sql } from '../support/postgres/bus.ts'
import { itPublishesWith, MESSAGES_TABLE } from '../support/postgres/orm.ts'
import { describeHost, userEnvironment } from './support.ts'

const FILES = {
  'schema.prisma': `
    generator client {
      provider = "prisma-client"
      output   = "generated/prisma"
    }
    datasource db {
      provider = "postgresql"
    }
    model Message {
      id   Int    @id @default(autoincrement())
      text String
      @@map("messages")
    }`,
  'say.ts': `
    import type { PostgresBus } from 'resumable-bus/postgres'
    import type { PrismaClient } from './generated/prisma/client.ts'

    export const say = (prisma: PrismaClient, bus: PostgresBus, text: string) =>
      prisma.$transaction(async (tx) => {
        const message = await tx.message.create({ data: { text } })
        await bus.publishIn(tx, { type: 'said', data: message })
      })`,
  'app.ts': `
    import { PrismaPg } from '@prisma/adapter-pg'
    import type { PostgresBus } from 'resumable-bus/postgres'
    import { type Prisma, PrismaClient } from './generated/prisma/client.ts'

    export { say } from './say.ts'
    export const connect = (connectionString: string) => new PrismaClient({ adapter: new PrismaPg({ connectionString }) })

    async function types(prisma: PrismaClient, tx: Prisma.TransactionClient, bus: PostgresBus) {
      await bus.publishIn(tx, { type: 'said' })
      await prisma.$extends({}).$transaction((extended) => bus.publishIn(extended, { type: 'said' }))
      // @ts-expect-error
      await bus.publishIn(prisma, { type: 'said' })
    }`,
}

/** The types of Prisma are not installed when this file is type-checked. */
type Transaction = OrmTransaction & {
  message: { create(args: { data: { text: string } }): PromiseLike<unknown> }
  $transaction(run: (tx: Transaction) => Promise<unknown>, options?: object): Promise<unknown>
}
interface Prisma extends Pick<Transaction, '$transaction'> {
  $extends(extension: object): Prisma
  $disconnect(): Promise<void>
}
interface App {
  connect(url: string): Prisma
  say(prisma: Prisma, bus: PostgresBus, text: string): Promise<void>
}

describeHost('Prisma', () => {
  const project = usePackedProject()
  const inProject = (path: string) => join(project().directory, path)
  let app: App

  beforeAll(async () => {
    await link(project(), '@types/node', 'undici-types')
    await symlink(join(import.meta.dirname, 'node_modules/@prisma'), inProject('node_modules/@prisma'))
    for (const [path, text] of Object.entries(FILES)) await writeFile(inProject(path), text)
    const cli = join(import.meta.dirname, 'node_modules/prisma/build/index.js')
    await promisify(execFile)('node', [cli, 'generate', '--no-hints'], {
      cwd: project().directory,
      // The CLI downloads its migration engine unless it is given a path. `generate` does not need that engine.
      env: { ...userEnvironment(), CHECKPOINT_DISABLE: '1', PRISMA_SCHEMA_ENGINE_BINARY: '/bin/false' },
    })
    app = await import(inProject('app.ts'))
  })

  function connect(url: string): Prisma {
    const prisma = app.connect(url)
    onTestFinished(() => prisma.$disconnect())
    return prisma
  }

  it('has transactions that the types of publishIn accept', () => {
    const faults = compile({
      directory: project().directory,
      files: [inProject('app.ts')],
      resolution: 'bundler',
      nodeTypes: true,
      options: { allowImportingTsExtensions: true },
    })
    expect(faults.map(textOf)).toEqual([])
  })

  describeWithDatabases('publishIn', (databases) => {
    itPublishesWith<Transaction>(databases, (url) => {
      const db = connect(url)
      return {
        db,
        // The defaults of 2 and 5 seconds are too short for a busy machine.
        transaction: (run) => db.$transaction(run, { maxWait: 60_000, timeout: 60_000 }),
        savepoint: (tx, run) => tx.$transaction(run),
        insert: (tx, text) => tx.message.create({ data: { text } }),
      }
    })

    it('works as the guide shows, also with an extended client', async () => {
      const url = await databases.create()
      await sql(url, MESSAGES_TABLE)
      const { bus } = await node(url)
      const follower = new Follower(bus)
      const prisma = connect(url)
      const extended = prisma.$extends({})
      await app.say(prisma, bus, 'plain')
      await expect(bus.publishIn(extended as never, { type: 'said' })).rejects.toMatchObject({
        code: 'invalid_client',
      })
      await app.say(extended, bus, 'extended')
      expect(await heard(follower, 2)).toEqual([
        { id: 1, text: 'plain' },
        { id: 2, text: 'extended' },
      ])
    })
  })
})
