// Floods a default bus with 300 MB of text, and prints the least that it retained. An argument stands in for a container's limit, in MiB.
import process from 'node:process'
import { setImmediate as turn } from 'node:timers/promises'
import { EventBus } from 'resumable-bus'
import { formatSseFrame } from 'resumable-bus/sse'

const containerMib = Number(process.argv[2])
if (containerMib) process.constrainedMemory = () => containerMib * 2 ** 20

const v8 = process.getBuiltinModule('v8')
const { getHeapStatistics } = v8
let askedV8 = false
v8.getHeapStatistics = () => {
  askedV8 = true
  return getHeapStatistics()
}

const bus = new EventBus({ onDiagnostic() {} })
const decoder = new TextDecoder()
let leastKept = Infinity
for (let n = 1; n <= 6000; n++) {
  const data = decoder.decode(new Uint8Array(50_000).fill(97 + (n % 26)))
  formatSseFrame(bus.publish({ type: 'document', data }))
  if (bus.earliestAvailableId > 1) leastKept = Math.min(leastKept, bus.stats().ringEvents)
  if (n % 20 === 0) await turn()
}
console.log(JSON.stringify({ leastKept: Math.min(leastKept, bus.lastEventId), askedV8 }))
