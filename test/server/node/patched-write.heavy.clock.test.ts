/** Isolated like the tests of the clock, since it needs the package not to be loaded yet. */

import { OutgoingMessage } from 'node:http'
import { expect, it, onTestFinished } from 'vitest'
import { heard } from '../../support/http/client.ts'
import { serve } from '../../support/http/server.ts'

it('writes through a patch of `OutgoingMessage.prototype.write` that was made before the import', async () => {
  const { prototype } = OutgoingMessage
  const { write: original } = prototype
  onTestFinished(() => {
    prototype.write = original
  })
  prototype.write = function write(chunk) {
    return original.call(this, `${Buffer.from(chunk)}`.replace('secret', 'hidden'), 'utf8')
  }
  const { EventBus } = await import('../../../src/index.ts')
  const { serveSse } = await import('../../../src/server/node/index.ts')

  const bus = new EventBus()
  const client = await (await serve((req, res) => serveSse(bus, req, res))).open()
  bus.publish({ type: 'note', data: 'secret' })
  await heard(client, ({ ids }) => ids.length === 1)
  expect(client.transcript.payloads).toMatchObject([{ data: 'hidden' }])
})
