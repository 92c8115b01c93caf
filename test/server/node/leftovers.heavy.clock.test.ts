import { test } from 'vitest'
import { toNodeHandler } from '../../../src/server/node/index.ts'
import { fakeExchange } from '../../support/http/fakes.ts'
import { expectNoLeftovers } from '../../support/leftovers.ts'
import { settle } from '../../support/until.ts'

test('a response keeps nothing of the times that it has waited for its client', async () => {
  const { req, res, socket } = fakeExchange({ highWaterMark: 1 })
  const { readable, writable } = new TransformStream()
  const done = toNodeHandler(() => new Response(readable))(req, res)
  const writer = writable.getWriter()
  socket.received.feed = () => {}
  await expectNoLeftovers(() => writer.write(new Uint8Array(10)), { settle })
  await writer.close()
  await done
})
