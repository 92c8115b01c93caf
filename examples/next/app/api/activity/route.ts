import type { NextRequest } from 'next/server'
import { sseResponse } from 'resumable-bus/web'
import { currentUser, unauthorized } from '@/lib/auth'
import { server } from '@/lib/server'

export async function GET(request: NextRequest) {
  const user = await currentUser()
  if (!user) return unauthorized()
  const { bus, projection, signal } = server()
  const response = sseResponse(bus, request, { snapshot: projection, user, signal })
  // With keep-alive, clients would reconnect to a process that is shutting down, and keep it running.
  if (signal.aborted) response.headers.set('connection', 'close')
  return response
}
