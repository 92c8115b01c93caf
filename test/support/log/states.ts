/* Reads and writes stored states directly, as another process or an earlier one would have. */

import { statesOf } from '../../../src/bus-internals/hub-of.ts'
import type { StateFile, StateLog } from '../../../src/bus-internals/states.ts'
import type { BusLike } from '../../../src/index.ts'

export const loadState = (bus: BusLike, name: string) => (statesOf(bus) as StateLog).load(name)

export async function saveState(bus: BusLike, ...args: Parameters<StateLog['save']>): Promise<void> {
  await (statesOf(bus) as StateLog).save(...args)
}

export const keepState = (bus: BusLike, ...args: Parameters<StateFile['keepState']>) =>
  (statesOf(bus) as StateFile).keepState(...args)
