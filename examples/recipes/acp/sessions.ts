// Manual: docs/guides/acp.md
// Finds sessions and their folders: in the page's address, in the tab's storage and in the agent's list.

export type SessionInfo = { sessionId: string; cwd: string; title?: string | null }
export type ListSessions = (params: {
  cwd?: string
  cursor?: string
}) => Promise<{ sessions: SessionInfo[]; nextCursor?: string | null }>

export const METHOD_NOT_FOUND = -32601

/** With `localStorage`, a new tab would continue the last conversation too. */
export const storage = sessionStorage

/** An ID, `''` for a new session, or `null` for the tab's last one. */
export const sessionInAddress = () => new URLSearchParams(location.search).get('session')

export function addressOf(sessionId: string | null) {
  const url = new URL(location.href)
  url.hash = '' // or a link to the current address would not load the page
  if (sessionId === null) url.searchParams.delete('session')
  else url.searchParams.set('session', sessionId)
  return url.href
}

export function setAddress(sessionId: string | null) {
  if (sessionInAddress() !== sessionId) history.replaceState(history.state, '', addressOf(sessionId))
}

/** Without a `cwd`, Qwen lists only the sessions of the folder in which it was started. */
export async function* listAll(list: ListSessions, cwd: string) {
  const seen = new Set<string>()
  for (const filter of [{}, { cwd }]) {
    let cursor: string | null | undefined
    do {
      const page = await list(cursor ? { ...filter, cursor } : filter)
      for (const session of page.sessions) {
        if (!seen.has(session.sessionId)) yield session
        seen.add(session.sessionId)
      }
      cursor = page.nextCursor
    } while (cursor)
  }
}

export const saveFolder = (sessionId: string, cwd: string) => storage.setItem(`cwd ${sessionId}`, cwd)

/**
 * An agent works in whatever folder a load names. So the folder is never guessed while the agent has a list, and never taken from
 * the address, which anyone can write. Resolves with undefined if the agent does not list the session.
 */
export async function folderOf(sessionId: string, list: ListSessions, pageCwd: string) {
  const saved = storage.getItem(`cwd ${sessionId}`)
  if (saved) return saved
  try {
    for await (const session of listAll(list, pageCwd))
      if (session.sessionId === sessionId) return session.cwd
    return undefined
  } catch (error) {
    if ((error as { code?: number }).code === METHOD_NOT_FOUND) return pageCwd
    throw error
  }
}
