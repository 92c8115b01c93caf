// Manual: docs/start/sse.md
import { existsSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { promisify } from 'node:util'
import { connectBus } from 'resumable-bus/client'

const write = promisify(process.stdout.write.bind(process.stdout))
const lastEventId = existsSync('cursor.txt') ? readFileSync('cursor.txt', 'utf8') : 0
const stream = connectBus('http://127.0.0.1:3000/events', {
  lastEventId,
  onRetry: ({ error }) => console.error('reconnecting:', error ?? 'the response ended'),
})
for await (const frame of stream) {
  await write(`${frame.id} ${frame.type} ${JSON.stringify(frame.data)}\n`)
  if (!stream.cursor) continue
  writeFileSync('cursor.tmp', stream.cursor)
  renameSync('cursor.tmp', 'cursor.txt') // so that a crash leaves a whole file
}
