import * as fc from 'fast-check'
import pg from 'pg'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { createPostgresBus, type PostgresBus } from '../../../src/backends/postgres/index.ts'
import { CONTROL_TYPES } from '../../../src/protocol/control-types.ts'
import { Follower } from '../../support/log/shared-bus.ts'
import { loadState, saveState } from '../../support/log/states.ts'
import {
  clientOf,
  describeWithDatabases,
  heard,
  lastIdOf,
  node,
  poolOf,
  say,
  uniqueName,
} from '../../support/postgres/bus.ts'
import { runs } from '../../support/runs.ts'

const PUBLISH = 'select resumable_bus.publish($1, $2, $3, $4)'
const nested = (depth: number, inner = '') => '['.repeat(depth) + inner + ']'.repeat(depth)

const MAX_DATA_LENGTH = 2 ** 24 - '{"id":0,"v":1,"type":"said","data":""}'.length

/** `data` and `extra` are JSON. */
type Input = { readonly type?: string; readonly data?: string; readonly extra?: string }

/** Each input, and whether it is an event. */
const INPUTS: readonly (readonly [Input, boolean])[] = [
  ...[...CONTROL_TYPES, 'cursor', '', 'a\nb', 'a\r', '\n'].map((type) => [{ type }, false] as const),
  ...['message', 'Cursor', 'cursor ', ' ', '\t\x01"\\', '\u2028🌍'].map((type) => [{ type }, true] as const),
  [{ data: '[\r\n1\t]' }, true],
  [{ data: nested(512) }, true],
  [{ data: nested(513) }, false],
  [{ data: nested(512, '{}') }, false],
  [{ data: nested(511, '{"[":"\\\\","\\"{":"[["}') }, true],
  [{ data: `[${'{"a":[]},'.repeat(600)}1e-999999,"\\u0000"]` }, true],
  [{ data: `{"a\\n":${nested(512)},"a\\t":1}` }, false],
  [{ extra: `{"a":${nested(512)}}` }, true],
  [{ extra: `{"a":${nested(513)}}` }, false],
  [{ extra: '{"\\u0000":"\\ud800","\\uDC00":"\\\\u0000 \\ud83c\\udf0d"}' }, true],
  [{ data: `"${'x'.repeat(MAX_DATA_LENGTH)}"` }, true],
  [{ data: `"${'x'.repeat(MAX_DATA_LENGTH + 1)}"` }, false],
]

describeWithDatabases('an event from SQL', (databases) => {
  let url: string
  let pool: pg.Pool
  let first: PostgresBus
  beforeAll(async () => {
    url = await databases.create()
    pool = new pg.Pool({ connectionString: url })
    // The tests share its connections, which take longer to open than most tests to run.
    first = await createPostgresBus({ pool, key: uniqueName() })
  })
  afterAll(() => first.close())

  async function scene(key = uniqueName()) {
    const { bus, reports } = await node(url, { pool, key, checkIntervalMs: Infinity })
    return { key, bus, reports, follower: new Follower(bus), client: await clientOf(url) }
  }

  it('has the type, data and further fields that it was given', async () => {
    const { key, client, follower } = await scene()
    const type = fc.string({ unit: 'binary', minLength: 1 }).filter((type) => !/[\r\n\0]/.test(type))
    const data = fc.jsonValue({ stringUnit: 'binary' })
    const extra = fc.record({ path: fc.string(), _meta: fc.jsonValue() }, { requiredKeys: [] })
    const property = fc.asyncProperty(type, data, extra, fc.nat(2), async (type, data, extra, indent) => {
      const id = follower.events.length + 1
      await client.query(PUBLISH, [
        key,
        type,
        JSON.stringify(data, null, indent),
        JSON.stringify(extra, null, indent),
      ])
      await heard(follower, id)
      expect(JSON.stringify(follower.events.at(-1))).toBe(JSON.stringify({ id, v: 1, type, data, ...extra }))
    })
    await fc.assert(property, runs(200))
  })

  it.each([
    ['', null],
    [', null', null],
    [`, '"\\u0000\\ud800"'`, '\0\ud800'],
    [`, json_build_object('a', 1)`, { a: 1 }],
    [`, jsonb_build_object('a', 1), '{"path": "/a"}'`, { a: 1 }],
    [`, '[1]'::varchar`, [1]],
    [`, to_json(repeat('é', 4000))`, 'é'.repeat(4000)],
    [`, '${nested(512, '"[{\\"\\u0000"')}'`, JSON.parse(nested(512, '"[{\\"\\u0000"'))],
  ])('may have its data in any form: %#', async (argument, data) => {
    const { key, client, follower } = await scene()
    await client.query(`select resumable_bus.publish($1, 'said'${argument})`, [key])
    expect(await heard(follower, 1)).toEqual([data])
  })

  it('is accepted exactly if publish accepts it, and is then the same', async () => {
    const { key, bus, client, follower } = await scene()
    for (const [at, [{ type = 'said', data = '1', extra = '{}' }, isValid]] of INPUTS.entries()) {
      const event = await bus
        .publish({ type, data: JSON.parse(data), ...JSON.parse(extra) })
        .catch(() => undefined)
      const outcome = await client.query(PUBLISH, [key, type, data, extra]).then(
        () => 'accepted',
        ({ code }) => (['22023', '54000'].includes(code) ? 'refused' : code),
      )
      expect([at, event !== undefined, outcome]).toEqual([at, isValid, isValid ? 'accepted' : 'refused'])
      if (!event) continue
      await heard(follower, event.id + 1)
      expect([
        at,
        JSON.stringify({ ...follower.events.at(-1), id: event.id }) === JSON.stringify(event),
      ]).toEqual([at, true])
    }
    expect(follower.reasons).toEqual([])
  })

  it('arrives at every size around the limit of a notification', async () => {
    const { key, client, follower } = await scene()
    const texts = Array.from({ length: 150 }, (_, more) => 'x'.repeat(7850 + more))
    for (const text of texts) await say(client, text, key)
    expect(await heard(follower, texts.length)).toEqual(texts)
  })

  it.each<readonly [string, object]>([
    ...[null, '', 'x'.repeat(1025)].map((key) => ['22023', { key }] as const),
    ...[null, '', 'a\nb', 'a\r', 'a\n', 'cursor', ...CONTROL_TYPES].map(
      (type) => ['22023', { type }] as const,
    ),
    ...['', 'text', '{', '1,"id":7', '1}\n{"type":"forged"'].map((data) => ['22P02', { data }] as const),
    ...['[]', 'null', '{"id":7}', '{"\\u0074ype":"snapshot"}'].map((extra) => ['22023', { extra }] as const),
    ['22P02', { extra: '{"a":1},{"b":2}' }],
    ['54000', { data: nested(513) }],
    ['54000', { extra: `{"a":${nested(513)}}` }],
    ['54000', { data: `"${'x'.repeat(2 ** 24)}"` }],
  ])('is refused with %s if it is invalid, and harms nothing: %#', async (code, invalid) => {
    const { key: valid, client, follower, reports } = await scene()
    const { key, type, data, extra } = { key: valid, type: 'said', data: '1', extra: null, ...invalid }
    await expect(client.query(PUBLISH, [key, type, data, extra])).rejects.toMatchObject({ code })
    await say(client, 'valid', valid)
    expect([await heard(follower, 1), reports]).toEqual([['valid'], []])
  })

  it.each([
    "'); drop schema resumable_bus cascade; --",
    '"\\\n$1{a,b}',
    'NULL',
    '\x01'.repeat(1024),
    '🌍'.repeat(256),
  ])('reaches a bus under any key: %#', async (key) => {
    const { bus, client, follower } = await scene(key)
    await say(client, key, key)
    await bus.publish({ type: key.replace('\n', ''), data: key })
    await saveState(bus, key, { data: key, lastEventId: 2, epoch: bus.epoch })
    expect(await heard(follower, 2)).toEqual([key, key])
    expect(await loadState(bus, key)).toMatchObject({ data: key })
  })

  it('is addressed with the prefix of the bus', async () => {
    const { bus } = await node(url, { prefix: 'app:', key: 'prefixed' })
    const follower = new Follower(bus)
    await say(poolOf(url), 1, 'app:prefixed')
    expect(await heard(follower, 1)).toEqual([1])
  })

  it.each(['read committed', 'repeatable read'])('waits for the first bus of its key: %s', async (level) => {
    const { client } = await scene()
    const key = uniqueName()
    await client.query(`set default_transaction_isolation = '${level}'`)
    expect((await client.query('select resumable_bus.cursor($1)', [key])).rows).toEqual([{ cursor: '0' }])
    for (const data of [1, 2]) await say(client, data, key)
    expect(await lastIdOf(client, key)).toBe(2)
    const { bus } = await node(url, { key })
    expect(await heard(new Follower(bus, { lastEventId: 0 }), 2)).toEqual([1, 2])
  })
})
