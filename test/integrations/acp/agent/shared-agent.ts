/* A user's pages that share one version 1 agent. */

import { MockAgent } from '../../../support/acp/agent.ts'
import { type Scene, scene } from '../../../support/acp/bridge.ts'
import { Tab } from '../../../support/acp/tab.ts'
import { until } from '../../../support/until.ts'

/** The header `who` names the user. */
export const BY_NAME = { authorize: (request: Request) => request.headers.get('who') ?? false }
export const ADA = { who: 'ada' }
export const EVE = { who: 'eve' }

/** An agent that can be asked for the history of its sessions. */
export const remembering = () => new MockAgent({ agentCapabilities: { loadSession: true } })

export const agentOf = (found: Scene) => found.agents[0] as MockAgent

/** Two pages of a user, of which the first has a session with a running turn. */
export async function twoPages(options = {}) {
  const found = scene({ ...BY_NAME, ...options })
  const first = await Tab.withNewSession(found, ADA)
  const agent = agentOf(found)
  const prompt = await first.prompt('hello')
  await agent.receives('session/prompt')
  const second = await Tab.open(found, ADA)
  return { found, agent, first, second, prompt }
}

/** The same, with the second page in the session. */
export async function together(options = {}) {
  const pages = await twoPages(options)
  const load = await pages.second.load(pages.first.session)
  await until(() => pages.second.responseTo(load) !== undefined)
  return pages
}

export const idOf = ({ id }: { id?: unknown }) => id
