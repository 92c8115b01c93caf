'use client'

import { expireLogin } from '@/lib/actions'
import { disconnect } from '@/lib/network'

const ACTIONS = [
  ['Disconnect', 'Resumes from the last byte.', disconnect],
  ['Reload', 'Rejoins the running response.', () => location.reload()],
  ['Open a second tab', 'Both tabs read one response.', () => open(location.href)],
  ['Expire the login', 'Sign in again for the rest.', () => expireLogin()],
] as const

export function Interruptions() {
  return (
    <section className="interruptions">
      <h2>Interrupt it</h2>
      {ACTIONS.map(([label, hint, act]) => (
        <button type="button" key={label} onClick={act}>
          {label} <small>{hint}</small>
        </button>
      ))}
    </section>
  )
}
