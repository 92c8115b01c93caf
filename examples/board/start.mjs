/** `npm run board`: installs and builds where that is due, then runs two servers. */
import { setUp } from '../shared/set-up.mjs'

await setUp('resumable-bus, board')
const { main } = await import('./processes.mjs')
await main()
