/* Starting points for tests with a fake clock. */

import { onTestFinished } from 'vitest'
import type { AcpDiagnostic } from '../../../../src/integrations/acp/index.ts'
import type { Message } from '../../../support/acp/agent.ts'
import { passWithTurns } from '../../../support/clock.ts'
import { Deployment, type DeploymentOptions, flush, type Setup } from './deployment.ts'
import { type ModelAgent, SESSION } from './model-agent.ts'
import type { Page } from './page.ts'

export const isOpen = ({ method }: Message) => method === 'session/load' || method === 'session/resume'

/** Requests the session with its history, without waiting for the page's earlier requests. */
export function openWith(page: Page, params: object = {}): Promise<Message> {
  const all = { sessionId: SESSION, cwd: '/', mcpServers: [], ...params }
  return page.options.version === 1
    ? page.request('session/load', all)
    : page.request('session/resume', { replayFrom: { type: 'start' }, ...all })
}

/** Makes the agent take this long to load or resume a session. */
export function delayOpening(agent: ModelAgent, ms: number): void {
  agent.intercept = (message) => {
    if (isOpen(message)) setTimeout(() => agent.handle(message), ms)
    return isOpen(message)
  }
}

export function deploy(setup: Setup, options: DeploymentOptions = {}) {
  const diagnostics: AcpDiagnostic[] = []
  const site = new Deployment(setup, { ...options, onDiagnostic: (one) => diagnostics.push(one) })
  onTestFinished(() => site.close())
  return { site, agent: site.agent, diagnostics }
}

/** A page that shows `[go]reply`, after its turn. */
export async function afterTurn(setup: Setup, options?: DeploymentOptions, reply = 'reply') {
  const deployed = deploy(setup, options)
  const page = await deployed.site.create()
  void page.prompt('go')
  await flush()
  deployed.agent.say(reply)
  deployed.agent.finish()
  await flush()
  return { ...deployed, page }
}

/** Advances the clock in steps, so that messages arrive between timers. */
export async function passSeconds(count: number): Promise<void> {
  for (let second = 0; second < count; second++) await passWithTurns(1000)
}
