// Manual: docs/backends/postgres.md
import type { PostgresBus } from 'resumable-bus/postgres'
import type { PrismaClient } from './generated/prisma/client.ts'

export function say(prisma: PrismaClient, bus: PostgresBus, text: string) {
  return prisma.$transaction(async (tx) => {
    const message = await tx.message.create({ data: { text } })
    await bus.publishIn(tx, { type: 'said', data: message })
  })
}
