// Manual: docs/guides/channels.md
import type { IncomingMessage, ServerResponse } from 'node:http'
import type { EventBus } from 'resumable-bus'
import type { LogBus } from 'resumable-bus/log'
import { type ChannelSource, serveChannels } from 'resumable-bus/node'

type Chat = { message: { to: string[]; text: string } }
type Changes = { changed: { userId: string } }

interface Access {
  /** Publish here after a logout or a change of access is stored. */
  accessChanges: EventBus<Changes> | LogBus<Changes>
  /** Checks the database, and returns the room's bus if the user may read it. */
  chatOf(userId: string, room: string): Promise<EventBus<Chat> | LogBus<Chat> | undefined>
}

export async function serveChats(
  userId: string,
  req: IncomingMessage,
  res: ServerResponse,
  { accessChanges, chatOf }: Access,
) {
  const changed = new AbortController()
  const changes = accessChanges.subscribe({ filter: ({ data }) => data.userId === userId })
  const recheck = () => changed.abort()
  changes.next().then(recheck, recheck)

  const resolve = async (room: string): Promise<ChannelSource<Chat> | undefined> => {
    const bus = await chatOf(userId, room)
    return bus && { bus, filter: ({ data }) => data.to.includes(userId) }
  }
  await serveChannels(resolve, req, res, { maxDurationMs: 60_000, signal: changed.signal })
  await changes.return()
}
