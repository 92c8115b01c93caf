/** Ways in which PostgreSQL refuses writes. */

import { untilAsync } from '../until.ts'
import { clientOf, sql } from './bus.ts'
import type { PostgresServer } from './server.ts'

export async function setReadOnly({ url }: PostgresServer, value: 'on' | 'off'): Promise<void> {
  const admin = await clientOf(url)
  await admin.query(`alter system set default_transaction_read_only = ${value}`)
  await admin.query('select pg_reload_conf()')
  const isSet = async () => (await sql(url, 'show transaction_read_only'))[0]?.transaction_read_only === value
  await untilAsync(isSet, 'the new setting')
}

/** Stands in for a fault of the disk: writes to the logs whose keys match raise its condition, such as `disk_full`. */
export async function refuseWrites(url: string, condition: string, keyPattern = '%'): Promise<void> {
  await sql(
    url,
    `create function refuse() returns trigger language plpgsql as 'begin raise ${condition}; end';
    create trigger refuse before update on resumable_bus.logs for each row when (new.key like '${keyPattern}') execute function refuse()`,
  )
}

export async function allowWrites(url: string): Promise<void> {
  await sql(url, 'drop function refuse cascade')
}
