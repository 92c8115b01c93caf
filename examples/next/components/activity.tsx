'use client'

import { useState, useSyncExternalStore } from 'react'
import { createStore } from 'resumable-bus/state'
import { activity, type Counts } from '@/lib/activity'
import { droppableFetch } from '@/lib/network'

const LABELS = [
  ['called', 'Model calls'],
  ['word', 'Words written'],
  ['completed', 'Completed'],
  ['stopped', 'Stopped'],
] as const

export function Activity({ initial }: { initial: Counts }) {
  // A lazy store is connected only while it has listeners, so it needs no cleanup.
  const [store] = useState(() =>
    createStore('/api/activity', { ...activity, initial, lazy: true, fetch: droppableFetch }),
  )
  const counts = useSyncExternalStore(store.subscribe, store.getSnapshot, () => initial)
  const status = useSyncExternalStore(
    store.subscribe,
    () => store.status,
    () => 'connecting',
  )
  return (
    <section>
      <h2>
        Server activity <output className={status}>{status}</output>
      </h2>
      <dl>
        {LABELS.map(([key, label]) => (
          <div key={key}>
            <dt>{label}</dt>
            <dd>{counts[key]}</dd>
          </div>
        ))}
      </dl>
    </section>
  )
}
