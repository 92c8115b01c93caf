/** A placeholder for your authentication: any name signs in, without a password. */
import { cookies } from 'next/headers'
import { redirect } from 'next/navigation'
import { database } from './database'

export async function currentUser(): Promise<string | undefined> {
  const token = (await cookies()).get('session')?.value ?? ''
  const row = database().prepare('SELECT user FROM sessions WHERE token = ?').get(token)
  return (row as { user: string } | undefined)?.user
}

export const requireUser = async () => (await currentUser()) ?? redirect('/login')

export const unauthorized = () => new Response('Your login has expired.', { status: 401 })
