'use server'

import { cookies } from 'next/headers'
import { redirect } from 'next/navigation'
import { disconnectUser } from 'resumable-bus'
import { currentUser, requireUser } from './auth'
import { database } from './database'

export async function signIn(form: FormData): Promise<void> {
  const user = String(form.get('user') ?? '')
  if (!/^\w{1,32}$/.test(user)) redirect('/login')
  const previous = await currentUser()
  const token = crypto.randomUUID()
  database().prepare('INSERT INTO sessions VALUES (?, ?)').run(token, user)
  const jar = await cookies()
  database()
    .prepare('DELETE FROM sessions WHERE token = ?')
    .run(jar.get('session')?.value ?? '')
  void disconnectUser(previous) // other tabs still have that user's streams
  jar.set('session', token, { httpOnly: true, sameSite: 'lax' })
  redirect('/')
}

export async function expireLogin(): Promise<void> {
  const user = await requireUser()
  database().prepare('DELETE FROM sessions WHERE user = ?').run(user)
  await disconnectUser(user)
}
