/**
 * Why a client's retry may fare better on another server. `node/send-away.ts` decides what that means for its connection.
 *
 * - `'unavailable'`: the backend has an outage, or the server is draining or shutting down.
 * - `'failed'`: this request has failed or met a limit, as also happens on a healthy server.
 */
export type Setback = 'unavailable' | 'failed'
