/* The readers of a bus have different names for their start position. One that gets another's name would silently skip events. */

const START_NAMES = ['lastEventId', 'cursor', 'from', 'since', 'after']
/** As a server's `cursor`, these choose a format, and are no position. */
const CURSOR_FORMATS: readonly unknown[] = ['id', 'epoch', false]

const warned = /* @__PURE__ */ new Set<string>()

/**
 * Warns once for each reader and name. A caller that names one of the reader's `own` options knows of it, and may pass one object to
 * several readers. `advice` is for a reader that needs more than another name.
 */
export function warnOfIgnoredStart(
  options: unknown,
  reader: string,
  own: readonly string[],
  advice?: string,
): void {
  if (typeof options !== 'object' || options === null) return
  for (const name in options) {
    if (!START_NAMES.includes(name)) continue
    if (own.some((ownName) => ownName in options)) return
    if (!hasPosition(options, name)) continue
    const message = `resumable-bus: ${reader} ignores the option "${name}". ${advice ?? `Pass ${own[0]} instead`}.`
    if (warned.has(message)) continue
    warned.add(message)
    console.warn(message)
  }
}

function hasPosition(options: object, name: string): boolean {
  try {
    const value: unknown = Reflect.get(options, name)
    return (
      value !== undefined && value !== null && typeof value !== 'function' && !CURSOR_FORMATS.includes(value)
    )
  } catch {
    // The getter of an unrelated member.
    return false
  }
}
