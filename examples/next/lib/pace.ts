import { setTimeout } from 'node:timers/promises'

/** Waits before the model's next word, which leaves time to interrupt it. The tests set their own pace. */
export const pace = (signal?: AbortSignal) => setTimeout(120, undefined, { signal })
