import { useChat } from '@ai-sdk/react'
import { DefaultChatTransport, type UIMessage } from 'ai'
import { useEffect, useRef } from 'react'
import { resumingFetch } from 'resumable-bus/fetch'
import { droppableFetch } from '@/lib/network'

// `useChat` aborts its request on unmount. With 'detach', that leaves the response running.
const chatFetch = resumingFetch({ onAbort: 'detach', assumeResumable: true, fetch: droppableFetch })
// A run that follows a tool approval continues a saved message, so joining it must not clear that message.
const transport = new DefaultChatTransport({
  api: '/api/chat',
  fetch: chatFetch,
  resumeStreamIsReplay: false,
})

/** `useChat`, which also joins the chat's running response when it mounts. */
export function useResumableChat(id: string, saved: UIMessage[]) {
  const { messages, setMessages, sendMessage, resumeStream, stop, status, error } = useChat({
    id,
    transport,
    messages: saved,
  })
  // Cancelled once the user sends or stops: from then on, the page is ahead of the database.
  const joining = useRef<AbortController>(null)

  useEffect(() => {
    const controller = new AbortController()
    joining.current = controller
    async function refresh() {
      const response = await fetch(`/api/chat/${id}`, { signal: controller.signal })
      if (response.ok) setMessages(await response.json())
    }
    // Refresh before, because the Back button restores a cached page, and after, because the response may just have ended.
    refresh()
      .then(() => resumeStream())
      .then(refresh)
      .catch((error) => controller.signal.aborted || console.warn(error))
    return () => controller.abort()
  }, [id, resumeStream, setMessages])

  return {
    messages,
    error,
    isResponding: status === 'submitted' || status === 'streaming',
    send(text: string) {
      joining.current?.abort()
      void sendMessage({ text })
    },
    stop() {
      joining.current?.abort()
      void chatFetch.stop()
      void stop()
    },
  }
}
