// Manual: docs/guides/history.md
import { type BusLike, readHistory } from 'resumable-bus'

/** GET /messages?before=120&epoch=k3x, for a "load older" button. Check the user first. */
export async function olderMessages(room: BusLike, request: Request) {
  const query = new URL(request.url).searchParams
  const before = query.has('before') ? Number(query.get('before')) : undefined
  if (before !== undefined && !(Number.isSafeInteger(before) && before >= 0))
    return new Response(null, { status: 400 })

  const epoch = query.get('epoch') ?? undefined
  return Response.json(
    await readHistory(room, { before, epoch, limit: 50, filter: ({ type }) => type === 'said' }),
  )
}
