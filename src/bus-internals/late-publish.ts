import type { ExtensionPoints } from '../core/bus-hooks.ts'
import { printUnhandled, quoted } from '../util/print-unhandled.ts'

const printed = /* @__PURE__ */ new WeakSet<ExtensionPoints>()

/** A persistent bus drops a publish. If `close()` is the cause, clients would resume after a restart and never learn of it. */
export function dropLatePublish(bus: ExtensionPoints): undefined {
  if (!bus.wasInterrupted || printed.has(bus)) return
  printed.add(bus)
  printUnhandled(
    'an event was dropped because it was published after close(). Close the bus last, when requests and tasks have finished',
    undefined,
    bus.name === undefined ? undefined : `bus ${quoted(bus.name)}`,
  )
}
