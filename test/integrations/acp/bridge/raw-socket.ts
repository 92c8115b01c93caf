import type { Message } from '../../../support/acp/agent.ts'
import { INITIALIZE, type Scene } from '../../../support/acp/bridge.ts'
import { SocketEnd } from '../../../support/acp/wires.ts'
import { until } from '../../../support/until.ts'

/** A WebSocket on which the test writes the frames. Resolves when the bridge has responded to the first ones, or closed it. */
export async function rawSocket({ bridge }: Pick<Scene, 'bridge'>, ...first: unknown[]) {
  const accept = await bridge.handleUpgrade(new Request('http://host/acp'))
  if (typeof accept !== 'function') throw new Error('the upgrade was rejected')
  const read: Message[] = []
  const socket = Object.assign(new SocketEnd(), {
    readyState: 1,
    bufferedAmount: 0,
    send: (text: string) => void read.push(JSON.parse(text)),
  })
  accept(socket)
  const write = (data: unknown) => socket.tell('message', { data })
  for (const data of first.length > 0 ? first : [JSON.stringify(INITIALIZE)]) write(data)
  await until(() => read.length > 0 || socket.readyState > 1)
  return { socket, read, write }
}
