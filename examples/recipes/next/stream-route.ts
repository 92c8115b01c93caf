// Manual: docs/integrations/nextjs.md
import { chat } from '@/lib/chat'
import { ownerOf, runName } from '@/lib/create-chat'

export async function GET(request: Request, { params }: { params: Promise<{ id: string }> }) {
  const user = await ownerOf(request)
  return user ? chat.replay(request, runName(user, (await params).id)) : new Response(null, { status: 401 })
}
