import { beforeAll, expect, it } from 'vitest'
import { createPostgresBus, POSTGRES_SCHEMA_SQL } from '../../../src/backends/postgres/index.ts'
import { Follower } from '../../support/log/shared-bus.ts'
import {
  clientOf,
  describeWithDatabases,
  heard,
  node,
  poolOf,
  roleOn,
  say,
  sql,
  uniqueName,
} from '../../support/postgres/bus.ts'
import { until } from '../../support/until.ts'

const READER = 'in role pg_read_all_data'
const DENIED = { code: '42501' }

/** A call of each entry point that writes. */
const WRITES = {
  stage: "stage('k', '{}')",
  cleanup: 'cleanup()',
  reset_epochs: 'reset_epochs()',
  connect: 'connect()',
  sync: "sync('new', '', 0, '', 1000, null, null)",
  sync_with_age: "sync_with_age('new', '', 0, '', 1000, null, null, '1 hour')",
  trim_log: "trim_log('k', 'e', 1)",
  append_with_keys: `append_with_keys('k', 'e', 'a.1', 0, 1, '{}', '"a"', 1)`,
  call_group: "call_group('[]')",
  end_log: "end_log('k', 'e')",
  renew_hold: "renew_hold('k', 'bus', true)",
  check_writable: "check_writable('k')",
  broadcast: "broadcast('{x}')",
  save_state: "save_state('k', 'n', 'e', 1, '1', 0, '')",
  swap_state: "swap_state('room', 'handler:mails', 'epoch', 0, '{}', 0, '', null)",
}
/** These run as their caller, and write through one of the above. */
const WRAPPERS = [
  "publish('k', 'said')",
  "append('k', 'e', 'a.1', 0, 1, '{}')",
  "sync_and_hold('new', '', 0, '', 1000, null, '1 hour', null, 'bus')",
]
const READS = [
  'channel',
  'cursor',
  'detects_restores',
  'inspect',
  'is_trusted_sender',
  'list_states',
  'load_state',
  'ms_until_due',
  'poll',
  'read',
]

describeWithDatabases('a role that reads all data', (databases) => {
  let url: string
  beforeAll(async () => {
    url = await databases.create()
    await sql(url, POSTGRES_SCHEMA_SQL)
  })

  it('can read a cursor, but is refused by every function that writes', async () => {
    const reader = await roleOn(url, READER)
    const client = await clientOf(reader.url)
    const { rows } = await client.query(
      "select proname from pg_proc where pronamespace = 'resumable_bus'::regnamespace and prosecdef and prorettype <> 'trigger'::regtype",
    )
    expect(rows.map(({ proname }) => proname).sort()).toEqual([...Object.keys(WRITES), ...READS].sort())
    for (const call of [...Object.values(WRITES), ...WRAPPERS]) {
      await expect(client.query(`select resumable_bus.${call}`), call).rejects.toMatchObject(DENIED)
    }
    await expect(createPostgresBus({ pool: poolOf(reader.url), key: 'k' })).rejects.toMatchObject({
      code: 'permission_denied',
    })
    expect((await client.query("select resumable_bus.cursor('k')")).rows).toEqual([{ cursor: '0' }])
  })

  it('is refused after SET ROLE, to it or from it', async () => {
    const other = await roleOn(url)
    const reader = await roleOn(url, `${READER}, ${other.name}`)
    const admin = await clientOf(url)
    await admin.query(`set role ${reader.name}`)
    await expect(say(admin, 1)).rejects.toMatchObject(DENIED)

    const client = await clientOf(reader.url)
    await client.query(`
      create function pg_temp.say() returns boolean language sql security definer as $$ select resumable_bus.publish('k', 'said') $$;
      set role ${other.name}`)
    await expect(client.query('select pg_temp.say()')).rejects.toMatchObject(DENIED)
  })

  it('can write once it, one of its groups or everybody is granted the schema', async () => {
    const group = await roleOn(url)
    const reader = await roleOn(url, `${READER}, ${group.name}`)
    const client = await clientOf(reader.url)
    for (const grantee of [reader.name, group.name, 'public']) {
      await sql(url, `grant usage on schema resumable_bus to ${grantee}`)
      await say(client, 1, uniqueName())
      await sql(url, `revoke usage on schema resumable_bus from ${grantee}`)
      await expect(say(client, 1)).rejects.toMatchObject(DENIED)
    }
  })

  it("does not keep other roles from publishing through the application's SECURITY DEFINER function", async () => {
    const key = uniqueName()
    const follower = new Follower((await node(url, { key })).bus)
    await sql(
      url,
      `create function say() returns boolean language sql security definer as $$ select resumable_bus.publish('${key}', 'said', '1') $$`,
    )
    const guest = await roleOn(url)
    await sql(guest.url, 'select say()')
    await sql(url, `set role ${guest.name}; select say()`)
    expect(await heard(follower, 2)).toEqual([1, 1])
  })

  it.each(['stays', 'leaves'])('cannot deliver events by NOTIFY if it %s', async (then) => {
    const key = uniqueName()
    const { bus } = await node(url, { key, checkIntervalMs: Infinity })
    const ephemeral: unknown[] = []
    const follower = new Follower(bus, { onEphemeral: ({ data }) => ephemeral.push(data) })
    const event = '{"v":1,"type":"said","data":"not stored"}'
    const payloads = [
      `${JSON.stringify([key, bus.epoch, 1, 'a.1'])}\n${event}`,
      `1/1 "${key}"\nsender ${event}`,
    ]
    const client = await clientOf((await roleOn(url, READER)).url)
    const leave = then === 'leaves' ? '; commit; select pg_terminate_backend(pg_backend_pid())' : ''
    const notify = payloads.map((payload) => `pg_notify(channel, ${client.escapeLiteral(payload)})`)
    await client
      .query(`begin; select ${notify} from resumable_bus.settings${leave}; commit`)
      .catch((error) => {
        if (error.code !== '57P01') throw error
      })

    const writer = (await node(url, { key })).bus
    await writer.publish({ type: 'said', data: 'stored' })
    writer.publishEphemeral({ type: 'typing', data: 'sent' })
    await until(() => ephemeral.length > 0)
    expect([await heard(follower, 1), ephemeral, follower.reasons]).toEqual([['stored'], ['sent'], []])
  })
})
