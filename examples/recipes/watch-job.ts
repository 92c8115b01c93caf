// Manual: docs/guides/jobs.md
import { watchBus } from 'resumable-bus/client'

export function watchJob(
  url: string,
  show: (text: string) => void,
  onSilence: () => void,
  onEnd: (result: unknown) => void,
) {
  let text = ''
  let isLive = false
  let timer: ReturnType<typeof setTimeout> | undefined
  function setText(next: string) {
    text = next
    show(text)
  }
  function restartTimer() {
    clearTimeout(timer)
    if (isLive) timer = setTimeout(onSilence, 35_000)
  }
  const stop = watchBus<{ text: string; status: string }>(url, {
    lastEventId: 0,
    onReset: () => setText('[…] '), // after a gap, all retained output follows
    onEvent({ id, type, data }) {
      restartTimer()
      if (id === 1) setText('') // nothing is missing
      if (type === 'text') setText(text + data)
      else onEnd(data)
    },
    onEphemeral: restartTimer,
    onStatus(status, error) {
      isLive = status === 'live'
      restartTimer()
      if (error) onEnd(error)
    },
  })
  return () => {
    stop()
    clearTimeout(timer)
  }
}
