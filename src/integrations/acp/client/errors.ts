/* The errors that end an ACP client, each with a suggested fix. */

import type { CodedError } from '../../../util/errors.ts'
import { OTHER_OWNER } from '../wire.ts'
import { isHttpError } from './http-request.ts'

/** A fatal error on both sides of a client stream. The message suggests a fix. `cause` is the last request's error. */
export class AcpClientError extends Error implements CodedError {
  /**
   * - `unauthorized`, `forbidden`: the server responded with 401 or 403.
   * - `not_found`: there is no ACP server at this URL.
   * - `cross_origin`: CORS blocks the page from reading the response.
   * - `connection_lost`: the server repeatedly fails to recognize its connections, or a restarted agent rejects the
   *   provider settings.
   * - `version_changed`: after a reconnect, the agent chose another protocol version than at first.
   */
  readonly code:
    | 'unauthorized'
    | 'forbidden'
    | 'not_found'
    | 'cross_origin'
    | 'connection_lost'
    | 'version_changed'
  /** The status of the last response; 0 if there was none. */
  readonly status: number
  /** The last response body, truncated to 65,536 characters. */
  readonly body: string

  /** The clients create these errors. `status` and `body` are taken from `cause` if it is an `SseHttpError`. */
  constructor(code: AcpClientError['code'], message: string, cause?: unknown) {
    super(message, { cause })
    this.name = 'AcpClientError'
    this.code = code
    const { status, body } = isHttpError(cause) ? cause : { status: 0, body: '' }
    this.status = status
    this.body = body
  }
}

const EXPOSE =
  'allow its origin on the server, with the header Acp-Connection-Id exposed, as `cors({ exposedHeaders })` does'

/** Adds a suggested fix to a final HTTP error. Returns any other error unchanged. */
export function explainHttpError(error: unknown): unknown {
  if (!isHttpError(error)) return error
  const { status } = error
  if (status === 401) {
    const cause =
      error.body === OTHER_OWNER ? 'another user has logged in' : 'the server requires a valid login'
    return new AcpClientError('unauthorized', `${cause} (401)`, error)
  }
  if (status === 403)
    return new AcpClientError('forbidden', `the server denied access (403)${reasonIn(error)}`, error)
  if (status === 404 || status === 410) {
    return new AcpClientError(
      'not_found',
      `no ACP server was found at this URL (${status}): check its path`,
      error,
    )
  }
  return error
}

/** The bridge names the option behind a refusal in a line of text. Returns that as the end of a message, or `''`. */
export function reasonIn({ body }: { readonly body: string }): string {
  return /^[ -~]{1,200}$/.test(body) && !body.includes('<') ? `: ${body}` : ''
}

/** The error for an `initialize` that failed without a response. A browser does not tell a page why. */
export function explainConnectError(error: unknown, isCrossOrigin: boolean): unknown {
  if (!isCrossOrigin || !(error instanceof TypeError)) return explainHttpError(error)
  const message = `the server cannot be reached, or CORS blocks this page from reading its responses: ${EXPOSE}`
  return new AcpClientError('cross_origin', message, error)
}

export function connectionIdHidden(): AcpClientError {
  return new AcpClientError('cross_origin', `this page cannot read the header Acp-Connection-Id: ${EXPOSE}`)
}

export function repeatedlyLost(cause: unknown): AcpClientError {
  const advice = 'if it runs as several processes, its load balancer must use sticky sessions'
  return new AcpClientError(
    'connection_lost',
    `the server repeatedly fails to recognize its connections: ${advice}`,
    cause,
  )
}

export function versionChanged(before: number, after: number): AcpClientError {
  return new AcpClientError(
    'version_changed',
    `the agent now uses protocol version ${after} instead of ${before}: create a new stream and initialize it`,
  )
}

export function providersRejected(cause: unknown): AcpClientError {
  return new AcpClientError(
    'connection_lost',
    'the restarted agent refused the provider settings: connect and configure it again',
    cause,
  )
}
