import { DatabaseSync } from 'node:sqlite'
import type { UIMessage } from 'ai'
import { singleton } from './singleton'

/** The app's own tables. The bus stores its events in the same file. */
export const database = singleton('database', () => {
  const database = new DatabaseSync(process.env.DATABASE_FILE ?? 'app.db', { timeout: 5000 })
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

/** The transaction keeps other processes from writing between the read and the write. */
export async function updateMessages(
  user: string,
  id: string,
  change: (saved: UIMessage[]) => UIMessage[],
): Promise<void> {
  database().exec('BEGIN IMMEDIATE')
  try {
    const messages = change(readMessages(user, id))
    database().prepare('REPLACE INTO chats VALUES (?, ?, ?)').run(user, id, JSON.stringify(messages))
    database().exec('COMMIT')
  } catch (error) {
    if (database().isTransaction) database().exec('ROLLBACK')
    throw error
  }
}
