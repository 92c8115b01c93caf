import { EventEmitter } from 'node:events'
import pg from 'pg'
import { expect, it } from 'vitest'
import { describeWithDatabases, node, poolOf, roleOn } from '../../support/postgres/bus.ts'
import { until } from '../../support/until.ts'

/** Notifies like a client of `pg-native`, which needs a compiler: only the events of `native` name their sender. */
class NativeClient extends pg.Client {
  readonly native = new EventEmitter()

  override emit(name: string, ...args: unknown[]): boolean {
    if (name !== 'notification') return super.emit(name, ...args)
    const { channel, payload, processId } = args[0] as pg.Notification
    super.emit(name, { channel, payload })
    return this.native.emit(name, { relname: channel, extra: payload, be_pid: processId })
  }
}

describeWithDatabases('pools of pg-native', (databases) => {
  it('carry ephemeral events between processes, where the sender must be checked', async () => {
    const url = await databases.create()
    // A role that could learn the channel, but may not publish.
    await roleOn(url, 'in role pg_monitor')
    const open = () => node(url, { pool: poolOf(url, { Client: NativeClient as never }) })
    const [writer, reader] = [await open(), await open()]
    const heard: unknown[] = []
    reader.bus.subscribe({ onEphemeral: ({ data }) => heard.push(data) })
    writer.bus.publishEphemeral({ type: 'typing', data: 'Ada' })
    await until(() => heard.length > 0)
    expect(heard).toEqual(['Ada'])
  })
})
