/** The start of a control frame's JSON. The group is its type. */
const CONTROL_FRAME = /^\{"v":1,"type":"(\w+)"/

/** The name of a block, or else the type of its control frame: sessions and many frameworks write no event names. */
export function blockTypeOf(event: string | undefined, data: string): string | undefined {
  return event ?? CONTROL_FRAME.exec(data)?.[1]
}
