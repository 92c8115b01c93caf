// Manual: docs/production/operations.md
import { context, propagation, ROOT_CONTEXT, SpanKind, SpanStatusCode, trace } from '@opentelemetry/api'
import type { BusEvent } from 'resumable-bus'
import type { Handler } from 'resumable-bus/router'

export function traceMeta() {
  const carrier: Record<string, string> = {}
  propagation.inject(context.active(), carrier)
  return { traceparent: carrier.traceparent }
}

export function traced<Event extends BusEvent>(handler: Handler<Event>): Handler<Event> {
  const tracer = trace.getTracer('resumable-bus')
  return (event, call) => {
    // The active context is that of the handleEvents call, not of this event.
    const parent = propagation.extract(ROOT_CONTEXT, { traceparent: event._meta?.traceparent })
    return tracer.startActiveSpan(
      `process ${event.type}`,
      { kind: SpanKind.CONSUMER },
      parent,
      async (span) => {
        try {
          await handler(event, call)
        } catch (error) {
          span.setStatus({ code: SpanStatusCode.ERROR, message: String(error) })
          throw error
        } finally {
          span.end()
        }
      },
    )
  }
}
