/* Checks what a page has received against the JSON schemas of the ACP SDK. */

import { createRequire } from 'node:module'
import { AjvJsonSchemaValidator } from '@modelcontextprotocol/sdk/validation/ajv'
import type { Message } from '../../../support/acp-agent.ts'
import type { Page } from './page.ts'

const require = createRequire(import.meta.url)

const RESULTS: Record<string, string> = {
  'session/load': 'LoadSessionResponse',
  'session/resume': 'ResumeSessionResponse',
  'session/prompt': 'PromptResponse',
}

const validators = new Map<string, (value: unknown) => { valid: boolean }>()

function isValid(version: number, type: string, value: unknown): boolean {
  const key = `${version} ${type}`
  let validate = validators.get(key)
  if (!validate) {
    const { $defs } = require(`@agentclientprotocol/sdk/schema/v${version}/schema.unstable.json`)
    // Ajv warns about the schemas' Rust formats, such as `uint64`.
    const defs = JSON.parse(
      JSON.stringify($defs, (name, value) =>
        name === 'format' && typeof value === 'string' ? undefined : value,
      ),
    )
    validate = new AjvJsonSchemaValidator().getValidator({ $defs: defs, $ref: `#/$defs/${type}` })
    validators.set(key, validate)
  }
  return validate(value).valid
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
