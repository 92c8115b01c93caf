/** Raw requests to a `resumable` handler. */

export const MARK = '0123456789abcdef'
export const OTHER_MARK = 'fedcba9876543210'

export function keyed(
  headers: Record<string, string> = {},
  body: BodyInit | null = null,
  url = 'http://host/chat',
) {
  const init = { method: 'POST', headers: { 'idempotency-key': 'k', ...headers }, body, duplex: 'half' }
  return new Request(url, init)
}

/** The headers of a command. With `first`, it names the run of that response. */
export function command(verb: string, mark = MARK, first?: Response) {
  return { 'resumable-run': `${verb} ${mark} ${first?.headers.get('resumable-run') ?? ''}` }
}

/** The status with the error code, or with the body up to its end mark. */
export async function outcome(pending: Response | Promise<Response>) {
  const response = await pending
  const text = await response.text()
  return `${response.status} ${response.ok ? text.split('\0')[0] : JSON.parse(text).code}`
}
