/** The page of vite.test.ts. It gives the manual's components a login, and records what they render for each user. */

import { StrictMode } from 'react'
import { flushSync } from 'react-dom'
import { createRoot } from 'react-dom/client'
import { flushSync as flushSvelte, mount } from 'svelte'
import { fromStore, writable } from 'svelte/store'
import { h, render } from 'vue'
import SvelteApp from './App.svelte.js'
import VueApp from './App.vue.js'
import { Account } from './account.tsx'
import { App } from './app.tsx'
import { useLiveQuery } from './use-live-query.ts'

const main = document.querySelector('main')
const onLogout = () => setToken(undefined)

function QueriedJobs({ events }) {
  const { data = {} } = useLiveQuery(events, 'jobs', ['jobs'], async () =>
    (await fetch('/events/jobs')).json(),
  )
  return Object.values(data).map(({ title, percent }) => <p key={title}>{`${title}: ${percent} %`}</p>)
}

function QueryApp({ user, token }) {
  if (!user) return <a href="/login">Log in</a>
  return (
    <Account key={user} token={token} onLogout={onLogout}>
      {(events) => <QueriedJobs events={events} />}
    </Account>
  )
}

function mountReact(Component) {
  const root = createRoot(main)
  return (props) =>
    flushSync(() =>
      root.render(
        <StrictMode>
          <Component {...props} onLogout={onLogout} />
        </StrictMode>,
      ),
    )
}

const apps = {
  React: () => mountReact(App),
  TanStack: () => mountReact(QueryApp),
  Vue:
    () =>
    ({ user }) =>
      render(h(VueApp, { user, onLogout }), main),
  Svelte() {
    const login = writable()
    const state = fromStore(login)
    mount(SvelteApp, {
      target: main,
      props: {
        onLogout,
        get user() {
          return state.current
        },
      },
    })
    return ({ user }) => flushSvelte(() => login.set(user))
  },
}

const show = apps[location.search.slice(1)]()
const renders = []
let user
const record = () => renders.push({ user, text: main.textContent })
new MutationObserver(record).observe(main, { subtree: true, childList: true, characterData: true })

function setToken(token) {
  user = token?.split('-')[0]
  show({ user, token })
  record()
}

Object.assign(window, { setToken, renders })
