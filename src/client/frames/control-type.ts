/** The start of a control frame's JSON. The group is its type. */
const CONTROL_FRAME = /^\{"v":1,"type":"(\w+)"/

/** The type of a block's control frame, or else its event name. Sessions and many frameworks write no name, or always the same. */
export function controlTypeOf(event: string | undefined, data: string): string | undefined {
  return CONTROL_FRAME.exec(data)?.[1] ?? event
}
