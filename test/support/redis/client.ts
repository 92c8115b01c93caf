/** A client whose commands a test may change, hold or lose on their way: what a network or a server does by chance. */

import type { RedisClient } from '../../../src/backends/redis/index.ts'
import { scripts } from '../../../src/backends/redis/scripts.ts'
import { quickClient } from './server.ts'

type Send = (args: readonly string[]) => Promise<unknown>

/** What becomes of a command; `cut` loses the connection that it is on. */
type Meddle = (args: readonly string[], send: Send, cut: () => void) => Promise<unknown>

let clients = 0

/** Announcements are lost while `hears` returns false. */
export function meddled(url: string, meddle: Meddle, hears = () => true): RedisClient {
  const model = quickClient({ url: `${url}?meddled=${++clients}` })
  return {
    options: model.options,
    connect: () => model.connect(),
    destroy: () => model.destroy(),
    sendCommand: (args) => model.sendCommand(args),
    on: (event, listener) => model.on(event as never, listener as never),
    duplicate(overrides): RedisClient {
      const client = model.duplicate(overrides)
      const send = client.sendCommand.bind(client)
      const subscribe = client.sSubscribe.bind(client)
      let cut = () => {}
      void client.on('connect', () => {
        // Whatever the client calls its socket, the server knows the connection.
        cut = () => void send(['CLIENT', 'KILL', 'TYPE', 'normal', 'SKIPME', 'no']).catch(() => {})
      })
      return Object.assign(client, {
        sSubscribe: (key: string, listener: (message: string, channel: string) => void) =>
          subscribe(key, (message, channel) => hears() && listener(message, channel)),
        sendCommand: (args: readonly string[], options?: object) =>
          meddle(args, (changed) => send([...changed], options as never), cut),
      }) as unknown as RedisClient
    },
  }
}

/** A step of events, or what else is asked of a script. */
export function operationOf(args: readonly string[]): string {
  if (!args[0]?.startsWith('EVALSHA')) return `${args[0]}`
  if (args[1] === scripts().read.sha) return 'read'
  if (args[2] === '2') return `${args[5]}`
  return args[1] === scripts().append.sha ? 'append' : `${args[4]}`
}
