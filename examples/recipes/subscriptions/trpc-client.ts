// Manual: docs/integrations/subscriptions.md
import {
  createTRPCClient,
  createWSClient,
  httpSubscriptionLink,
  retryLink,
  type TRPCLink,
  wsLink,
} from '@trpc/client'
import type { Listener } from './listener.js'
import type { router } from './trpc-server.js'

function watch(link: TRPCLink<typeof router>, { onFrame, onEnd, signal }: Listener) {
  const retry = retryLink<typeof router>({
    retry: ({ op, error }) => op.type === 'subscription' && (error.data?.httpStatus ?? 500) >= 500,
    retryDelayMs: () => 1000,
  })
  const trpc = createTRPCClient<typeof router>({ links: [retry, link] })
  trpc.events.subscribe(
    {},
    {
      signal,
      onData: ({ data }) => onFrame(data),
      onStopped: () => signal.aborted || onEnd(),
      onError: onEnd,
    },
  )
}

export function watchSse(url: string, listener: Listener) {
  watch(httpSubscriptionLink({ url }), listener)
}

export function watchWebSocket(url: string, listener: Listener) {
  watch(wsLink({ client: createWSClient({ url, lazy: { enabled: true, closeMs: 0 } }) }), listener)
}
