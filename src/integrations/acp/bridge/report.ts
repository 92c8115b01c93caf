import type { Diagnostic } from '../../../core/api/diagnostics.ts'
import { callSafely } from '../../../util/call-safely.ts'
import { printUnhandled } from '../../../util/print-unhandled.ts'
import type { AcpDiagnostic } from '../diagnostics.ts'
import type { BridgeSettings } from './options.ts'

/** Without `onDiagnostic`, only errors are printed: the other diagnostics are part of normal operation. */
export function report({ onDiagnostic }: BridgeSettings, diagnostic: AcpDiagnostic): void {
  if (onDiagnostic) callSafely(() => onDiagnostic(diagnostic), 'onDiagnostic')
  else if (diagnostic.type === 'agent_error') print('an agent failed', diagnostic.error)
  else if (diagnostic.type === 'callback_error') print('a callback failed', diagnostic.error)
}

/** For the bus of a stream, to which the user cannot give a handler. */
export function reportOfBus(settings: BridgeSettings, diagnostic: Diagnostic): void {
  if (diagnostic.type === 'callback_error') report(settings, diagnostic)
  // `onDiagnostic` receives `message_dropped` for a rejected one.
  else if (diagnostic.type === 'event_rejected' && !settings.onDiagnostic) print('a message is not JSON')
  else if (diagnostic.type === 'event_not_serialisable')
    printUnhandled('an ACP message cannot be sent as JSON')
}

function print(what: string, error?: unknown): void {
  printUnhandled(`${what}, and the ACP bridge has no onDiagnostic`, error)
}
