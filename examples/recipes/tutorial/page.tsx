// Manual: docs/start/tutorial.md
import { QueryClient, QueryClientProvider, useMutation } from '@tanstack/react-query'
import { StrictMode, useEffect, useState } from 'react'
import { createRoot } from 'react-dom/client'
import { connectChannels, watchBus } from 'resumable-bus/client'
import type { Channels, Task } from './events.ts'
import { useLiveQuery } from './use-live-query.ts'
import { membersOf, projectsOf } from './users.ts'

const user = new URLSearchParams(location.search).get('user') ?? 'alice'
const headers = { 'x-user': user }
const events = connectChannels<Channels>('/events', { headers, maxRetryMs: 3000 }) // caps the backoff

async function request<Result>(url: string, init?: RequestInit): Promise<Result> {
  const response = await fetch(url, { ...init, headers: { ...headers, 'content-type': 'application/json' } })
  if (!response.ok) throw new Error(`HTTP ${response.status}`)
  return response.json()
}

function Tasks({ project }: { project: string }) {
  const url = `/projects/${project}/tasks`
  const tasks = useLiveQuery(events, `project:${project}`, ['tasks', project], () => request<Task[]>(url))
  const add = useMutation({
    mutationFn: (form: FormData) =>
      request(url, { method: 'POST', body: JSON.stringify(Object.fromEntries(form)) }),
  })
  return (
    <section id="tasks">
      <h2>
        Tasks <output>{tasks.isLive ? 'Live' : 'Not live'}</output>
      </h2>
      <form action={(form) => add.mutate(form)}>
        <input name="title" aria-label="Title" placeholder="New task" maxLength={200} required />
        <select name="assignee" aria-label="Assignee">
          {membersOf(project).map((name) => (
            <option key={name}>{name}</option>
          ))}
        </select>
        <button type="submit">Add</button>
      </form>
      {add.error && <p role="alert">Could not add the task: {add.error.message}</p>}
      <ul>
        {tasks.data?.map((task) => (
          <li key={task.id}>
            {task.title} <small>{task.assignee}</small>
          </li>
        ))}
      </ul>
    </section>
  )
}

function Inbox() {
  const [notes, setNotes] = useState<string[]>([])
  useEffect(() => {
    return watchBus(events.channel('inbox'), {
      onReset: () => setNotes([]), // after a gap, the retained events arrive again
      onEvent: ({ data }) => setNotes((notes) => [...notes, `New in ${data.project}: ${data.title}`]),
    })
  }, [])
  return (
    <section id="inbox">
      <h2>Notifications</h2>
      <ul>
        {notes.map((note, index) => (
          <li key={index}>{note}</li>
        ))}
      </ul>
    </section>
  )
}

function App() {
  const [project, setProject] = useState('website')
  return (
    <>
      <h1>Hello, {user}</h1>
      <select aria-label="Project" value={project} onChange={(event) => setProject(event.target.value)}>
        {projectsOf(user).map((name) => (
          <option key={name}>{name}</option>
        ))}
      </select>
      <Tasks project={project} />
      <Inbox />
    </>
  )
}

const client = new QueryClient({ defaultOptions: { queries: { retry: true } } }) // outlasts an outage
createRoot(document.getElementById('root') as HTMLElement).render(
  <StrictMode>
    <QueryClientProvider client={client}>
      <App />
    </QueryClientProvider>
  </StrictMode>,
)
