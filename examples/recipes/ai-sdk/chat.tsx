// Manual: docs/integrations/ai-sdk.md
import { useChat } from '@ai-sdk/react'
import { DefaultChatTransport, type UIMessage } from 'ai'
import { useEffect, useRef } from 'react'
import { resumingFetch } from 'resumable-bus/fetch'

const chatFetch = resumingFetch({ onAbort: 'detach', assumeResumable: true })
// A run that follows a tool approval continues a saved message, so joining it must not clear that message.
const transport = new DefaultChatTransport({
  api: '/api/chat',
  fetch: chatFetch,
  resumeStreamIsReplay: false,
})

export async function load(id: string, signal?: AbortSignal): Promise<UIMessage[]> {
  const response = await fetch(`/api/chat/${encodeURIComponent(id)}`, { signal })
  if (!response.ok) throw new Error(`cannot load the chat: ${response.status}`)
  return response.json()
}

export function Chat({ id, saved }: { id: string; saved: UIMessage[] }) {
  const { messages, setMessages, sendMessage, resumeStream, stop, error } = useChat({
    id,
    transport,
    messages: saved,
  })
  const joining = useRef<AbortController>(null)
  useEffect(() => {
    const controller = new AbortController()
    joining.current = controller
    const refresh = () => load(id, controller.signal).then(setMessages)
    refresh()
      .then(() => resumeStream())
      .then(refresh)
      .catch((error) => controller.signal.aborted || console.warn(error))
    return () => controller.abort()
  }, [id, resumeStream, setMessages])

  function onAsk(form: FormData) {
    joining.current?.abort()
    void sendMessage({ text: `${form.get('question')}` })
  }
  function onStop() {
    joining.current?.abort()
    void chatFetch.stop()
    void stop()
  }
  return (
    <form action={onAsk}>
      {messages.map(({ id, parts }) => (
        <p key={id}>{parts.map((part) => (part.type === 'text' ? part.text : ''))}</p>
      ))}
      <output>{error?.message}</output>
      <input name="question" />
      <button type="button" onClick={onStop}>
        Stop
      </button>
    </form>
  )
}
