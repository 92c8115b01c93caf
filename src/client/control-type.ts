import { CONTROL_TYPES } from '../protocol/control-types.ts'

/** The start of a control frame's JSON. The group is its type. */
const CONTROL_FRAME = /^\{"v":1,"type":"(\w+)"/

/** The type of the control frame in a block, if it has one. Sessions and many frameworks write no event name, or always the same. */
export function controlTypeOf(event: string | undefined, data: string): string | undefined {
  const type = CONTROL_FRAME.exec(data)?.[1] ?? event
  return type !== undefined && CONTROL_TYPES.has(type) ? type : undefined
}
