/**
 * `npm run acp` installs and builds what is missing, then serves the page with the agent of this folder.
 * `npm run acp -- my-agent --flag` does so with any other agent that speaks ACP over its standard streams.
 * `npm run acp -- --v1` limits the agent of this folder to protocol version 1.
 */
import { fileURLToPath } from 'node:url'
import { setUp } from '../shared/set-up.mjs'

const OWN_AGENT = [process.execPath, fileURLToPath(new URL('agent.mjs', import.meta.url))]
const commandLine = process.argv.slice(2)

await setUp('resumable-bus, ACP over HTTP')
const { main } = await import('./server.mjs')
const isOwnAgent = commandLine.every((word) => word === '--v1')
if (isOwnAgent) await main([...OWN_AGENT, ...commandLine], 'the example agent')
else await main(commandLine, commandLine.map(quote).join(' '))

/** A word as one types it in a shell. */
function quote(word) {
  return /^[\w@%+=:,./-]+$/.test(word) ? word : JSON.stringify(word)
}
