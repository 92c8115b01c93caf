import { useChat } from '@ai-sdk/vue'
import { createApp, h, onMounted, onUnmounted, ref } from 'vue'
import { approvalIn, createTransport, isBusy, options, question, textOf } from './shared.js'

function setup() {
  const transport = createTransport()
  const chat = useChat({ ...options, transport })
  const isJoining = ref(true)
  onMounted(async () => {
    await transport.join(chat)
    isJoining.value = false
  })
  onUnmounted(transport.close)
  return () => {
    const id = approvalIn(chat.messages.value)
    const approve = () => chat.addToolApprovalResponse({ id, approved: true })
    const send = () => chat.sendMessage(question())
    return [
      h('p', textOf(chat.messages.value)),
      h('output', chat.error.value?.message),
      h('button', { disabled: isJoining.value || isBusy(chat.status.value), onClick: send }, 'Send'),
      h('button', { onClick: transport.stop }, 'Stop'),
      h('button', { disabled: isJoining.value || !id, onClick: approve }, 'Approve'),
    ]
  }
}

export function show(target) {
  const app = createApp({ setup })
  app.mount(target)
  return () => app.unmount()
}
