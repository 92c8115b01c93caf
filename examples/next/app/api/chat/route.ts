import type { NextRequest } from 'next/server'
import { currentUser, unauthorized } from '@/lib/auth'
import { server } from '@/lib/server'

export async function POST(request: NextRequest) {
  // Checked here, because requests that resume or stop a response never reach the handler.
  const user = await currentUser()
  return user ? server().chat(request, user) : unauthorized()
}
