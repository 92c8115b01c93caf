/**
 * Preloaded into a demo, this module replaces the timer of its model or agent with a request to the gate at `GATE_URL`. It is the
 * preload, the module hook and the replacement in one.
 */
import { register } from 'node:module'
import { isMainThread } from 'node:worker_threads'

const WRITERS = /\/examples\/(chat\/model|acp-bridge\/turn)\.mjs$/

// Hooks run in a thread of their own.
if (isMainThread) register(import.meta.url)

export const resolve = (specifier, context, next) =>
  next(specifier === 'node:timers/promises' && WRITERS.test(context.parentURL) ? import.meta.url : specifier)

export const setTimeout = (_ms, _value, { signal }) => fetch(process.env.GATE_URL, { method: 'POST', signal })
