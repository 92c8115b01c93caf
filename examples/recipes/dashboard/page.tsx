// page.tsx
// Manual: docs/guides/snapshots.md
import { useSyncExternalStore } from 'react'
import { createRoot } from 'react-dom/client'
import { createStore } from 'resumable-bus/state'
import { jobs } from './jobs.ts'

const store = createStore('/events', { ...jobs, lazy: true })

function Board() {
  const running = useSyncExternalStore(store.subscribe, store.getSnapshot)
  const status = useSyncExternalStore(store.subscribe, () => store.status)
  return (
    <section className={status}>
      {Object.entries(running).map(([id, { title, percent }]) => (
        <p key={id}>{`${title}, ${percent} %`}</p>
      ))}
    </section>
  )
}

createRoot(document.querySelector('main') as HTMLElement).render(<Board />)
