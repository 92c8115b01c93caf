'use server'

import { cookies } from 'next/headers'
import { redirect } from 'next/navigation'
import { requireUser } from './auth'
import { database } from './database'

export async function signIn(form: FormData): Promise<void> {
  const user = String(form.get('user') ?? '')
  if (!/^\w{1,32}$/.test(user)) redirect('/login')
  const token = crypto.randomUUID()
  database().prepare('INSERT INTO sessions VALUES (?, ?)').run(token, user)
  const jar = await cookies()
  jar.set('session', token, { httpOnly: true, sameSite: 'lax' })
  redirect('/')
}

export async function expireLogin(): Promise<void> {
  database()
    .prepare('DELETE FROM sessions WHERE user = ?')
    .run(await requireUser())
}
