<script>
// biome-ignore-all lint/correctness/noUnusedVariables: the markup uses them
// biome-ignore-all lint/correctness/noUnusedImports: likewise
import { Chat } from '@ai-sdk/svelte'
import { onMount } from 'svelte'
import { approvalIn, createTransport, isBusy, options, question, textOf } from './shared.js'

const transport = createTransport()
const chat = new Chat({ ...options, transport })
let isJoining = $state(true)
onMount(() => {
  void transport.join(chat).then(() => {
    isJoining = false
  })
  return transport.close
})
const id = $derived(approvalIn(chat.messages))
</script>

<p>{textOf(chat.messages)}</p>
<output>{chat.error?.message}</output>
<button type="button" disabled={isJoining || isBusy(chat.status)} onclick={() => chat.sendMessage(question())}>Send</button>
<button type="button" onclick={transport.stop}>Stop</button>
<button type="button" disabled={isJoining || !id} onclick={() => chat.addToolApprovalResponse({ id, approved: true })}>Approve</button>
