import { createRequire } from 'node:module'
import * as root from 'resumable-bus'
import * as lastEventId from 'resumable-bus/last-event-id'
import * as sse from 'resumable-bus/sse'
import * as web from 'resumable-bus/web'
import { scenario } from './scenario.mjs'

const require = createRequire(import.meta.url)
const required = {
  root: require('resumable-bus'),
  sse: require('resumable-bus/sse'),
  lastEventId: require('resumable-bus/last-event-id'),
  web: require('resumable-bus/web'),
}

const imported = await scenario({ root, sse, lastEventId, web })
console.log(JSON.stringify({ scenario: imported, required: await scenario(required) }))
