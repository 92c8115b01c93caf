<!-- app/pages/index.vue -->
<!-- Manual: docs/integrations/sveltekit-and-nuxt.md -->
<script setup lang="ts">
import { watchBus } from 'resumable-bus/client'
import type { Events, Message } from '~~/server/utils/chat'

const messages = shallowRef<Message[]>([])
const status = ref('connecting')

onMounted(() => {
  const stop = watchBus<Events>('/events', {
    async onReset() {
      messages.value = await $fetch('/messages')
    },
    onEvent({ data }) {
      // The loaded list may already have this message.
      if (!messages.value.some(({ id }) => id === data.id)) messages.value = [...messages.value, data]
    },
    onStatus: (next) => (status.value = next),
  })
  onUnmounted(stop)
})
</script>

<template>
  <p role="status">{{ status }}</p>
  <ul>
    <li v-for="{ id, text } in messages" :key="id">{{ text }}</li>
  </ul>
</template>
