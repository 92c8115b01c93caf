/* Names and codes of ACP's Streamable HTTP, which the bridge and the client must agree on. */

export const CONNECTION_HEADER = 'Acp-Connection-Id'
export const SESSION_HEADER = 'Acp-Session-Id'
export const EVENT_STREAM = 'text/event-stream'
export const JSON_TYPE = 'application/json'

/** The body of a 409: the client came back too late for the rest of a session's stream. */
export const SESSION_EXPIRED = 'session_expired'

/** Tells a client that the history of a session begins, which it has asked for. */
export const HISTORY = 'history'

/** The error with which a bridge answers `initialize` if there is no agent. The next try may have more luck. */
export const NOT_INITIALIZED = 'Initialize failed'

/** The code with which every stream of a bridge ends when the bridge is closed. */
export const BRIDGE_CLOSED = 'bridge_closed'

/** The session ids that arrive in a header unchanged: visible Latin-1 characters, with blanks only between them. */
export const IN_A_HEADER = /^(?! )[ -~\x80-\xff]*[!-~\x80-\xff]$/

/** Tells a client that another client of its agent has logged out. */
export const LOGGED_OUT = 'logged_out'
