import { useChat } from '@ai-sdk/react'
import { StrictMode, useEffect, useEffectEvent, useState } from 'react'
import { createRoot } from 'react-dom/client'
import { approvalIn, createTransport, isBusy, options, question, textOf } from './shared.js'

function Chat() {
  const [transport] = useState(createTransport)
  const chat = useChat({ ...options, transport, resume: location.search === '?resume' })
  const [isJoining, setIsJoining] = useState(true)
  const join = useEffectEvent(() => transport.join(chat).finally(() => setIsJoining(false)))
  useEffect(() => {
    void join()
    return transport.close
  }, [transport])
  const id = approvalIn(chat.messages)
  return (
    <>
      <p>{textOf(chat.messages)}</p>
      <output>{chat.error?.message}</output>
      <button
        type="button"
        disabled={isJoining || isBusy(chat.status)}
        onClick={() => chat.sendMessage(question())}
      >
        Send
      </button>
      <button type="button" onClick={transport.stop}>
        Stop
      </button>
      <button
        type="button"
        disabled={isJoining || !id}
        onClick={() => chat.addToolApprovalResponse({ id, approved: true })}
      >
        Approve
      </button>
    </>
  )
}

export function show(target) {
  const root = createRoot(target)
  root.render(
    <StrictMode>
      <Chat />
    </StrictMode>,
  )
  return () => root.unmount()
}
