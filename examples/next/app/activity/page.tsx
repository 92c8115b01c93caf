import { Activity } from '@/components/activity'
import { requireUser } from '@/lib/auth'
import { loadCounts } from '@/lib/server'

export default async function ActivityPage() {
  await requireUser()
  return (
    <main className="narrow">
      <Activity initial={await loadCounts()} />
      <p className="hint">Leaving the chat does not stop a response. Go back to read the rest.</p>
    </main>
  )
}
