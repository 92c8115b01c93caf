import * as acp from 'resumable-bus/acp'
import * as session from 'resumable-bus/session'
import { handshakeScenario } from './handshake-scenario.mjs'

const [origin] = globalThis.Deno?.args ?? process.argv.slice(2)
console.log(JSON.stringify(await handshakeScenario(acp, session, origin)))
