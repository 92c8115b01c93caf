/* Which node of a Redis Cluster has which key. See https://redis.io/docs/latest/operate/oss_and_stack/reference/cluster-spec/ */

import { createError } from '../../util/errors.ts'
import { settlesWithin } from '../../util/timer.ts'
import { optionsOf } from './client.ts'
import { Connection } from './connection.ts'
import type { Address, Target } from './dialer.ts'

const SLOT_COUNT = 16_384
/** A silent node must not delay asking the next one for long. */
const QUERY_TIMEOUT_MS = 2000

type Node = readonly [host: string | null, port: number]
type SlotRange = readonly [first: number, last: number, primary: Node, ...replicas: Node[]]

export class SlotMap {
  /** Every node, including replicas. */
  readonly nodes: readonly Address[]
  readonly primaries: readonly Address[]
  readonly #bySlot = new Array<Address | undefined>(SLOT_COUNT)

  /** Asks one node, on a connection of its own. */
  static async query(target: Target): Promise<SlotMap> {
    const connection = new Connection(target)
    try {
      const reply = connection.ready.then(() => connection.send(['CLUSTER', 'SLOTS']))
      if (!(await settlesWithin(QUERY_TIMEOUT_MS, reply))) {
        throw createError('connection_timeout', `Redis has not responded for ${QUERY_TIMEOUT_MS} ms`)
      }
      const options = optionsOf(target.model)
      return new SlotMap((await reply) as SlotRange[], (target.address ?? options.socket ?? options).host)
    } finally {
      connection.close()
    }
  }

  /** A node that announces no host is reached under `askedHost`. */
  constructor(ranges: readonly SlotRange[], askedHost: string) {
    const nodes = new Map<string, Address>()
    for (const [first, last, ...owners] of ranges) {
      const addresses = owners.map(([host, port]) => ({ host: host || askedHost, port: Number(port) }))
      for (const address of addresses) nodes.set(nameOf(address), address)
      this.#bySlot.fill(addresses[0], first, last + 1)
    }
    this.nodes = [...nodes.values()]
    this.primaries = ranges.map(([first]) => this.#bySlot[first] as Address)
  }

  /** Undefined if no node has the slot. */
  primaryOf(slot: number): Address | undefined {
    return this.#bySlot[slot]
  }
}

export function nameOf({ host, port }: Address): string {
  return `${host}:${port}`
}

/** CRC-16/XMODEM of the key, or of its hash tag: the text between the first `{` and the next `}`, unless that is empty. */
export function slotOf(key: string): number {
  const open = key.indexOf('{')
  const close = open < 0 ? -1 : key.indexOf('}', open)
  let crc = 0
  for (const byte of Buffer.from(close > open + 1 ? key.slice(open + 1, close) : key)) {
    crc ^= byte << 8
    for (let bit = 0; bit < 8; bit++) crc = ((crc << 1) ^ (crc & 0x8000 ? 0x1021 : 0)) & 0xffff
  }
  return crc % SLOT_COUNT
}
