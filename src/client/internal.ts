/*
 * The parts of the client that `./acp` and `./state` build on, so that all of them retry by the same rules.
 * No entry exports this file. `./fetch` imports single modules instead, which keeps the SSE parser out of its bundle.
 */

export { callSafely } from '../util/call-safely.ts'
export { abortReason, throwIfAborted } from './abort.ts'
export { backoff } from './backoff.ts'
export type { BaseStream, BlockReader, BlockReports, SseStream } from './base-stream.ts'
export { onBrowserWake, type WakeReason } from './browser-wake.ts'
export { OVERDUE_INTERVALS } from './connection.ts'
export { controlTypeOf } from './control-type.ts'
export { CursorTracker, type ResyncData } from './cursor-tracker.ts'
export { blockTooLarge, SseHttpError } from './errors.ts'
export { Exchange } from './exchange.ts'
export type { FrameBuffer } from './frame-buffer.ts'
export { FrameReader, type FrameSink } from './frame-reader.ts'
export { HeartbeatMonitor } from './heartbeat.ts'
export { type EndDetails, isLastFrame } from './last-frame.ts'
export { BUS_STREAM_OPTIONS, type ConnectBusOptions, checkStreamOptions, type SseOptions } from './options.ts'
export { missingApiError, whyCannotFetch } from './platform.ts'
export { readRefusal, retryAfterMsOf } from './refusal.ts'
export { reportInPage, reportSkipped, reportUncaught } from './report.ts'
export {
  checkRequestHeaders,
  checkUrl,
  isCrossOrigin,
  plainHeaders,
  StreamRequests,
} from './requests.ts'
export {
  type FailedAttempt,
  RetryPolicy,
  type SseRetry,
} from './retry-policy.ts'
export { ResumingStream } from './stream.ts'
export { type Channel, isRenderingOnServer, openBusStream, pinSource } from './stream-source.ts'
