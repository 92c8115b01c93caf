/** The types of the control frames. No event may have one of them. */
export const CONTROL_TYPES: ReadonlySet<string> = /* @__PURE__ */ new Set([
  'slow_client_warning',
  'client_evicted',
  'state_resync_required',
  'replay_complete',
  'snapshot',
  'stream_error',
  'stream_ended',
])
