import type { NextRequest } from 'next/server'
import { currentUser, unauthorized } from '@/lib/auth'
import { server } from '@/lib/server'

export async function GET(request: NextRequest, { params }: RouteContext<'/api/chat/[id]/stream'>) {
  if (!(await currentUser())) return unauthorized()
  return server().chat.replay(request, (await params).id)
}
