// Manual: docs/guides/presence.md
import { connectBus } from 'resumable-bus/client'

export async function watchTyping(showTyping: (users: string[]) => void) {
  const typing = new Map<string, ReturnType<typeof setTimeout>>()
  const stream = connectBus<{ message: string; typing: string }>('/events', {
    onEphemeral({ type, data: user }) {
      if (type !== 'typing') return
      clearTimeout(typing.get(user))
      const expire = () => typing.delete(user) && showTyping([...typing.keys()])
      typing.set(user, setTimeout(expire, 3000)) // the sender repeats once a second
      showTyping([...typing.keys()])
    },
  })
  for await (const frame of stream) console.log(frame) // ephemeral events arrive only while the stream is read
}
