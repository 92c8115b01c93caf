import type { UIMessage } from 'ai'
import Database from 'libsql'
import { singleton } from './singleton'

/** The app's own tables. The bus stores its events in the same file. */
export const database = singleton('database', () => {
  const database = new Database(process.env.DATABASE_FILE ?? 'app.db')
  database.exec(`
    CREATE TABLE IF NOT EXISTS sessions (token TEXT PRIMARY KEY, user TEXT);
    CREATE TABLE IF NOT EXISTS chats (user TEXT, id TEXT, messages TEXT, PRIMARY KEY (user, id));
  `)
  return database
})

export async function loadMessages(user: string, id: string): Promise<UIMessage[]> {
  const row = database().prepare('SELECT messages FROM chats WHERE user = ? AND id = ?').get(user, id)
  return row ? JSON.parse((row as { messages: string }).messages) : []
}

export async function saveMessages(user: string, id: string, messages: UIMessage[]): Promise<void> {
  database().prepare('REPLACE INTO chats VALUES (?, ?, ?)').run(user, id, JSON.stringify(messages))
}
