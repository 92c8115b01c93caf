/*
 * Several streams in one response.
 *
 * The request lists its channels as JSON, in the query parameter `channels` or as the body of a POST. The response refers to
 * them by position from 0, so it never contains a name. A marker block with a position selects the channel of the blocks after it.
 * Those are the blocks of an ordinary stream, byte for byte, so an event is encoded once for all clients.
 */

export const CHANNELS_PARAM = 'channels'

/** In UTF-16 code units. */
export const MAX_CHANNEL_NAME_LENGTH = 1024

/** An empty cursor is none. `patienceMs`, from 5,000 to 70,000, is how long a poll may wait for the resolver or snapshot. */
export type ChannelEntry = readonly [
  name: string,
  cursor?: string,
  wantsEphemeral?: boolean,
  patienceMs?: number,
]

/** The event name of marker blocks. They have no ID, unlike every event of a channel. */
export const MARKER_EVENT = 'channel'

/**
 * The data of a marker block about the selected channel. `open` precedes its stream, and `end` follows it. The others take the
 * place of a stream: `complete` is a 204, `refused` a 403 and `failed` a 500.
 */
export type ChannelMarker = 'open' | 'end' | 'complete' | 'refused' | 'failed'

export function markerBlock(marker: ChannelMarker | number): string {
  return `event: ${MARKER_EVENT}\ndata: ${marker}\n\n`
}
