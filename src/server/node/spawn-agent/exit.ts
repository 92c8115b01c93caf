/*
 * Runs callbacks when this process ends. There is one set of listeners, and only while there is a callback.
 *
 * A signal that ends the process emits no `exit` event, and the terminal's Ctrl+C does not reach another process group. So this
 * module also listens to those signals, without changing whether they end the process.
 */

import { process } from '../own-process.ts'

const callbacks = /* @__PURE__ */ new Set<() => void>()

/** `callback` must be synchronous and must not throw. The returned function removes it. */
export function onProcessExit(callback: () => void): () => void {
  if (callbacks.size === 0) {
    process.off('exit', runCallbacks).on('exit', runCallbacks)
    for (const signal of fatalSignals()) listenTo(signal)
  }
  callbacks.add(callback)
  return () => {
    if (!callbacks.delete(callback)) return
    // A signal that is already queued would be lost with its last listener, so the event loop gets one turn to deliver it.
    setImmediate(() => setImmediate(() => callbacks.size === 0 && stopListening()))
  }
}

/** On Windows, Ctrl+C reaches every process of the console. */
function fatalSignals(): NodeJS.Signals[] {
  return process.platform === 'win32' ? [] : ['SIGINT', 'SIGTERM', 'SIGHUP']
}

/** Goes first, because a `once` listener is no longer counted after it has run. */
function listenTo(signal: NodeJS.Signals): void {
  if (!process.listeners(signal).includes(onSignal)) process.prependListener(signal, onSignal)
}

function stopListening(): void {
  process.off('exit', runCallbacks)
  for (const signal of fatalSignals()) process.off(signal, onSignal)
}

function runCallbacks(): void {
  for (const callback of callbacks) callback()
  callbacks.clear()
  stopListening()
}

function onSignal(signal: NodeJS.Signals): void {
  // `process.emit('SIGINT')` passes no argument, and does not end the process.
  if (!fatalSignals().includes(signal)) return
  if (process.listenerCount(signal) > 1) {
    deferToOtherListeners(signal)
    return
  }
  runCallbacks()
  process.kill(process.pid, signal)
}

/**
 * Another listener may follow the same rule, as `signal-exit` and a second copy of this package do: if it is the only one, it
 * removes itself and raises the signal again. It must find itself alone, and ours must be back for that second signal.
 */
function deferToOtherListeners(signal: NodeJS.Signals): void {
  const listenAgain = () => {
    process.off('removeListener', onRemoved)
    if (callbacks.size > 0) listenTo(signal)
  }
  const onRemoved = () => {
    if (process.listenerCount(signal) === 0) listenAgain()
  }
  process.off(signal, onSignal)
  process.on('removeListener', onRemoved)
  process.nextTick(listenAgain)
}
