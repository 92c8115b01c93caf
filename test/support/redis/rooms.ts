/** Two processes that publish to the same rooms and read them, and the check of what they have received. */

import { expect } from 'vitest'
import type { BusEvent, StateResyncRequired } from '../../../src/index.ts'
import { assertReplayInvariants } from '../../../src/testing/index.ts'
import type { RoomReport, RoomsSetup } from '../../backends/redis/programs/rooms.ts'
import { range } from '../bus/frames.ts'
import { Program } from '../programs.ts'
import { within } from '../until.ts'
import type { RedisServer } from './server.ts'

const nameOf = ({ data }: BusEvent) => JSON.stringify(data)

export class RoomLoad {
  readonly #programs: readonly Program[]
  readonly #keys: readonly string[]

  /** One process for each client library. */
  static async start(kind: 'cluster' | 'sentinel', setup: Omit<RoomsSetup, 'client'>): Promise<RoomLoad> {
    const programs = []
    for (const library of ['redis', 'ioredis']) {
      const program = await Program.start(
        'backends/redis/programs/rooms.ts',
        JSON.stringify({ ...setup, client: `${library} ${kind}` }),
      )
      await program.said()
      programs.push(program)
    }
    const load = new RoomLoad(programs, setup.keys)
    await load.#ask('start')
    await load.progress()
    return load
  }

  private constructor(programs: readonly Program[], keys: readonly string[]) {
    this.#programs = programs
    this.#keys = keys
  }

  /** Resolves when both have stored more events in every room. */
  async progress(): Promise<void> {
    await this.#ask('progress')
  }

  /** Stops the load, compares what each process has received with what Redis holds, and returns the keys that had a resync. */
  async check(primaryOf: (key: string) => Promise<RedisServer>): Promise<string[]> {
    await this.progress()
    await this.#ask('stop')
    // The first round lets every bus notice a lost event, which the second then tells the other process.
    await this.#ask('report')
    const reports = await this.#ask<RoomReport[]>('report')
    const resynced: string[] = []
    for (const [at, key] of this.#keys.entries()) {
      const rooms = reports.map((report) => report[at] as RoomReport)
      const stored = await storedIn(await primaryOf(key), key)
      const acknowledged = rooms.flatMap((room) => room.acknowledged)
      expect(new Set(stored.map(nameOf)).size).toBe(stored.length)
      for (const room of rooms) {
        expect(room.errors).toEqual([])
        assertReplayInvariants(room.frames, { published: epochsOf(room, acknowledged, stored) })
      }
      if (rooms.some(({ frames }) => frames.some(({ id }) => id === undefined))) resynced.push(key)
      else expect(acknowledged.sort((a, b) => a.id - b.id)).toEqual(stored)
    }
    await this.#ask('close')
    for (const { over } of this.#programs)
      expect(await within(over, 'the process to end by itself', 30_000)).toBe(0)
    return resynced
  }

  #ask<T>(command: string): Promise<T[]> {
    return Promise.all(
      this.#programs.map((program) => {
        const reply = program.said<T>()
        program.send(command)
        return reply
      }),
    )
  }
}

async function storedIn(server: RedisServer, key: string): Promise<BusEvent[]> {
  const entries = (await server.call('XRANGE', key, '-', '+')) as [string, string[]][]
  return entries.map(([id, [, json]]) => ({ id: Number(id.slice(2)), ...JSON.parse(`${json}`) }))
}

/**
 * The last epoch is what Redis holds. An earlier one is gone, so it is rebuilt from the acknowledged publishes, as far as the
 * reader got. While two primaries take writes, an ID is acknowledged twice, and either event is right. An event whose reply
 * was lost with the old primary is sent again, so it is acknowledged only with the ID that the new one has given it.
 */
function epochsOf({ firstEpoch, frames }: RoomReport, acknowledged: BusEvent[], stored: BusEvent[]) {
  const epochs = new Map<string, BusEvent[]>()
  const acknowledgedByName = new Map(acknowledged.map((event) => [nameOf(event), event]))
  const storedByName = new Map(stored.map((event) => [nameOf(event), event]))
  let epoch = firstEpoch
  let received: BusEvent[] = []
  for (const frame of frames) {
    if (frame.id !== undefined) received.push(frame as BusEvent)
    if (frame.type !== 'state_resync_required') continue
    expect(new Set(received.map(nameOf)).size).toBe(received.length)
    const byId = new Map(received.map((event) => [event.id, event]))
    const eventWith = (id: number) => {
      const got = byId.get(id)
      const confirmed = got && acknowledgedByName.get(nameOf(got))
      if (confirmed?.id === id) return confirmed
      const wasResent = confirmed && storedByName.get(nameOf(confirmed))?.id === confirmed.id
      return (wasResent ? got : acknowledged.find((event) => event.id === id)) as BusEvent
    }
    epochs.set(epoch, range(1, received.at(-1)?.id ?? 0).map(eventWith))
    epoch = (frame as StateResyncRequired).data.epoch
    received = []
  }
  return epochs.set(epoch, stored)
}
