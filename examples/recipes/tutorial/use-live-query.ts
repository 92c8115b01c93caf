// Manual: docs/start/tutorial.md
import { hashKey, type QueryKey, useQuery, useQueryClient } from '@tanstack/react-query'
import { useEffect, useState } from 'react'
import { type Channel, type ChannelConnection, watchBus } from 'resumable-bus/client'

export function useLiveQuery<Channels, Data>(
  events: ChannelConnection<Channels>,
  name: keyof Channels & string,
  queryKey: QueryKey,
  queryFn: () => Promise<Data>,
) {
  const client = useQueryClient()
  const query = useQuery({ queryKey, queryFn, staleTime: 0 })
  const [status, onStatus] = useState('connecting')
  const refetch = () => query.refetch({ cancelRefetch: false })
  // A running request may have read its data before the change, so wait for it and send another.
  const reload = () => (client.isFetching({ queryKey }) ? refetch().then(refetch) : refetch())
  useEffect(() => {
    const channel: Channel = events.channel(name)
    return watchBus(channel, { onReset: reload, onEvent: reload, onStatus })
  }, [events, name, hashKey(queryKey)])
  return {
    ...query,
    streamStatus: status,
    isLive: status === 'live' && query.isSuccess && query.fetchStatus === 'idle',
  }
}
