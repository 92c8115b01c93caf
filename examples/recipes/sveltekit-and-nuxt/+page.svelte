<!-- src/routes/+page.svelte -->
<!-- Manual: docs/integrations/sveltekit-and-nuxt.md -->
<script lang="ts">
import { watchBus } from 'resumable-bus/client'
import { onMount } from 'svelte'
import type { Events, Message } from '#lib/server/chat.ts'

let messages = $state.raw<Message[]>([])
let status = $state('connecting')

onMount(() =>
  watchBus<Events>('/events', {
    async onReset() {
      const response = await fetch('/messages')
      if (!response.ok) throw new Error(`Loading the messages failed with ${response.status}`)
      messages = await response.json()
    },
    onEvent({ data }) {
      // The loaded list may already have this message.
      if (!messages.some(({ id }) => id === data.id)) messages = [...messages, data]
    },
    onStatus: (next) => (status = next),
  }),
)
</script>

<p role="status">{status}</p>
<ul>
  {#each messages as { id, text } (id)}<li>{text}</li>{/each}
</ul>
