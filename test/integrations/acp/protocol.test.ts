import { readdirSync, readFileSync } from 'node:fs'
import { describe, expect, it } from 'vitest'
import { METHODS, ruleOf, SESSION_PARAMS } from '../../../src/integrations/acp/protocol.ts'
import { UPDATES } from '../../../src/integrations/acp/updates.ts'
import type { Message } from '../../support/acp/agent.ts'

const folder = new URL('../../../node_modules/@agentclientprotocol/sdk/schema/', import.meta.url)
const files = readdirSync(folder, { recursive: true, encoding: 'utf8' }).filter((name) =>
  name.endsWith('.json'),
)

function expectAllIn(table: object, names: string[]): void {
  expect(names).not.toEqual([])
  expect(names.filter((name) => !Object.hasOwn(table, name))).toEqual([])
}

describe.each(files)("the SDK's %s", (file) => {
  const { $defs } = JSON.parse(readFileSync(new URL(file, folder), 'utf8'))
  const calls = Object.entries<Message>($defs)
    .filter(([name, type]) => type['x-method'] && !name.endsWith('Response'))
    .map(([, type]) => ({ ...type, method: type['x-method'] }))

  it('has no method without a rule', () => {
    expectAllIn(
      METHODS,
      calls.map(({ method }) => method),
    )
  })

  it('has no update kind without a rule', () => {
    const kinds: Message[] = $defs.SessionUpdate.oneOf ?? $defs.SessionUpdate.anyOf
    expectAllIn(
      UPDATES,
      kinds.flatMap(({ properties }) => properties.sessionUpdate.const ?? []),
    )
  })

  it('has no session parameter without a rule', () => {
    const opening = calls.filter((call) => ['create', 'open'].includes(`${ruleOf(call).effect}`))
    expectAllIn(
      SESSION_PARAMS,
      opening.flatMap(({ properties }) => Object.keys(properties)),
    )
  })

  it('requires a session exactly where the rules do', () => {
    for (const call of calls.filter((one) => one['x-side'] === 'agent')) {
      expect(!!ruleOf(call).needsSession, call.method).toBe(!!call.required?.includes('sessionId'))
    }
  })
})
