// Manual: docs/integrations/nextjs.md
import { chat } from '@/lib/chat'
import { ownerOf } from '@/lib/create-chat'

export async function POST(request: Request) {
  return (await ownerOf(request)) ? chat(request) : new Response(null, { status: 401 })
}
