/* Checks what a page has received against the JSON schemas of the ACP SDK. */

import { createRequire } from 'node:module'
import { Ajv } from 'ajv'
import type { Message } from '../../../support/acp/agent.ts'
import type { Page } from './page.ts'

const require = createRequire(import.meta.url)

const RESULTS: Record<string, string> = {
  'session/load': 'LoadSessionResponse',
  'session/resume': 'ResumeSessionResponse',
  'session/prompt': 'PromptResponse',
}

/** The schemas have keywords of their own, and Rust's formats, such as `uint64`. */
const OPTIONS = { strict: false, validateSchema: false, validateFormats: false }

const validators = new Map<string, (value: unknown) => boolean>()

function isValid(version: number, type: string, value: unknown): boolean {
  const key = `${version} ${type}`
  let validate = validators.get(key)
  if (!validate) {
    const { $defs } = require(`@agentclientprotocol/sdk/schema/v${version}/schema.unstable.json`)
    validate = new Ajv(OPTIONS).compile({ $defs, $ref: `#/$defs/${type}` })
    validators.set(key, validate)
  }
  return validate(value)
}

/** The updates and results that violate the schema. Extension updates, whose kind starts with `_`, are exempt. */
export function invalidMessages({ received, methods, options: { version } }: Page): Message[] {
  return received.filter(({ id, method, params, result }) => {
    if (method === 'session/update') {
      return !params.update.sessionUpdate.startsWith('_') && !isValid(version, 'SessionUpdate', params.update)
    }
    const type = result && RESULTS[methods.get(id) ?? '']
    return type && !isValid(version, type, result)
  })
}
