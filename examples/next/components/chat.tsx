'use client'

import type { UIMessage } from 'ai'
import Link from 'next/link'
import { useResumableChat } from './use-resumable-chat'

const textOf = ({ parts }: UIMessage) => parts.map((part) => (part.type === 'text' ? part.text : '')).join('')

export function Chat({ id, user, saved }: { id: string; user: string; saved: UIMessage[] }) {
  const { messages, error, isResponding, canSend, send, stop } = useResumableChat(id, user, saved)
  return (
    <section className="chat" aria-label="Chat">
      <div className="transcript">
        {messages.length === 0 && <p className="hint">Send a message, then try to interrupt the response.</p>}
        <ol aria-live="polite" aria-busy={isResponding}>
          {messages.filter(textOf).map((message) => (
            <li key={message.id} className={message.role}>
              {textOf(message)}
            </li>
          ))}
        </ol>
      </div>
      {error && (
        <p className="notice" role="alert">
          <Reason error={error} />
        </p>
      )}
      <form action={(form) => send(String(form.get('text')))}>
        <input name="text" aria-label="Message" placeholder="Write a message" autoComplete="off" required />
        <button type="submit" disabled={!canSend}>
          Send
        </button>
        <button type="button" disabled={!isResponding} onClick={stop}>
          Stop
        </button>
      </form>
    </section>
  )
}

function Reason({ error }: { error: Error & { code?: string; status?: number; statusCode?: number } }) {
  // `resumingFetch` sets `status` when a resume is refused, and the AI SDK `statusCode` when a first request is.
  if ((error.status ?? error.statusCode) === 401)
    return (
      <>
        Your login has expired. <Link href="/login">Sign in again</Link>
      </>
    )
  return error.code === 'run_stopped' ? 'This response was stopped in another tab.' : error.message
}
