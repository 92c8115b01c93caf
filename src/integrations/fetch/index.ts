/* `resumable-bus/fetch`: the response of any fetch handler survives disconnects. The two ends are independent of each other. */

export type { ResumingFetchOptions } from './client/options.ts'
export { type ResumingFetch, resumingFetch } from './client/resuming-fetch.ts'
export { type Resumable, type ResumableOptions, resumable } from './resumable.ts'
export type { RequestErrorCode, RunErrorCode } from './wire.ts'
