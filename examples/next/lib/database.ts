import { DatabaseSync } from 'node:sqlite'
import type { UIMessage } from 'ai'
import { singleton } from './singleton'

/** The app's own tables. The bus stores its events in the same file. */
export const database = singleton('database', () => {
  const database = new DatabaseSync(process.env.DATABASE_FILE ?? 'app.db')
  database.exec(`
    CREATE TABLE IF NOT EXISTS sessions (token TEXT PRIMARY KEY, user TEXT);
    CREATE TABLE IF NOT EXISTS chats (user TEXT, id TEXT, messages TEXT, PRIMARY KEY (user, id));
  `)
  return database
})

function readMessages(user: string, id: string): UIMessage[] {
  const row = database().prepare('SELECT messages FROM chats WHERE user = ? AND id = ?').get(user, id)
  return row ? JSON.parse((row as { messages: string }).messages) : []
}

/** Leaves out an empty response: it is still running, and the page gets it by joining. */
export async function loadMessages(user: string, id: string): Promise<UIMessage[]> {
  return readMessages(user, id).filter(({ parts }) => parts.length > 0)
}

/** Atomic, because one process uses the file, and nothing is awaited between the read and the write. */
export async function updateMessages(
  user: string,
  id: string,
  change: (saved: UIMessage[]) => UIMessage[],
): Promise<void> {
  const messages = change(readMessages(user, id))
  database().prepare('REPLACE INTO chats VALUES (?, ?, ?)').run(user, id, JSON.stringify(messages))
}
