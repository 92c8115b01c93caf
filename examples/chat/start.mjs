/** `npm run chat`: installs and builds where that is due, then serves the chat. */
import { changedAt, setUp, step } from '../shared/set-up.mjs'

const APP = 'examples/chat'

await setUp('resumable-bus, chat')
if (changedAt(`${APP}/node_modules/.package-lock.json`) < changedAt(`${APP}/package-lock.json`)) {
  // With scripts, npm would build the linked package a second time.
  await step('installing the app', ['ci', '--ignore-scripts', '--prefix', APP])
}
const { main } = await import('./server.mjs')
await main()
