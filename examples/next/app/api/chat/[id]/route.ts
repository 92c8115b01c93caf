import type { NextRequest } from 'next/server'
import { currentUser, unauthorized } from '@/lib/auth'
import { loadMessages } from '@/lib/database'

export async function GET(_: NextRequest, { params }: RouteContext<'/api/chat/[id]'>) {
  const user = await currentUser()
  return user ? Response.json(await loadMessages(user, (await params).id)) : unauthorized()
}
