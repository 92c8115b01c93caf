<!-- Manual: docs/guides/live-state.md -->
<!-- JobList.vue -->
<script setup>
import { onScopeDispose, shallowRef } from 'vue'
import { createJobStore, isUnauthorized } from './job-store.ts'

const props = defineProps(['user'])
const emit = defineEmits(['logout'])
const store = createJobStore(props.user)
const jobs = shallowRef(store.getSnapshot())
onScopeDispose(
  store.subscribe(() => {
    jobs.value = store.getSnapshot()
    if (isUnauthorized(store.error)) emit('logout')
  }),
)
</script>

<template><p v-for="(job, id) in jobs" :key="id">{{ job.title }}: {{ job.percent }} %</p></template>
