<!-- Manual: docs/guides/live-state.md -->
<!-- JobList.svelte -->
<script>
import { createJobStore, isUnauthorized } from './job-store.ts'

const { onLogout } = $props()
// svelte-ignore state_referenced_locally
const store = createJobStore()
// biome-ignore lint/correctness/noUnusedVariables: the markup reads it.
let jobs = $state.raw(store.getSnapshot())
$effect(() =>
  store.subscribe(() => {
    jobs = store.getSnapshot()
    if (isUnauthorized(store.error)) onLogout()
  }),
)
</script>

{#each Object.entries(jobs) as [id, job] (id)}<p>{job.title}: {job.percent} %</p>{/each}
