-- The schema of resumable-bus, version 1. One statement, which does nothing if the schema is installed.
--
-- How an event from a transaction gets its ID:
--   1. publish() inserts it into "pending" and takes no lock, so an open transaction blocks nobody.
--   2. At commit, a deferred trigger locks the transaction's keys in a fixed order. The locks last until the commit is visible,
--      so every snapshot sees a prefix of a key's events.
--   3. Under READ COMMITTED, the trigger moves the events to "events", with the next IDs. Under the stricter levels, it cannot
--      see the last ID and would fail with 40001. It moves them to "queued", in commit order, for the next writer or reader of
--      the key to number. cursor() counts them, so their IDs are certain from the commit on.
--
-- USAGE on the schema is the only privilege that a role needs, since the entry points are SECURITY DEFINER. The other functions
-- rely on the entry points' search_path and privileges.
do $install$
begin

perform pg_catalog.pg_advisory_xact_lock(1919055219, -1);
if exists (select from pg_catalog.pg_tables where schemaname = 'resumable_bus' and tablename = 'settings') then
  return;
end if;
if current_setting('server_version_num')::integer < 150000 or current_setting('server_encoding') <> 'UTF8' then
  raise feature_not_supported using message = 'resumable_bus requires PostgreSQL 15 or later and the UTF8 encoding';
end if;
-- IF NOT EXISTS would need the CREATE privilege on the database, even for a schema that an administrator has provided.
if not exists (select from pg_catalog.pg_namespace where nspname = 'resumable_bus') then
  create schema resumable_bus;
end if;

---- Tables

create function resumable_bus.version() returns integer language sql stable as 'select 1';

-- Epochs and dedup keys must not repeat after a restore, as sequences and transaction IDs would.
create function resumable_bus.random_name() returns text language sql as $$
  select right(replace(gen_random_uuid()::text, '-', ''), 15)
$$;

-- Where the data is. Data that has moved to another table, cluster or timeline may be an older copy, with IDs that clients have seen
-- on other events.
create function resumable_bus.origin() returns text language plpgsql as $$
declare
  table_id text := to_regclass('resumable_bus.settings')::oid;
begin
  return concat_ws(':', table_id, (pg_control_system()).system_identifier, left(pg_walfile_name(pg_current_wal_lsn()), 8));
exception when insufficient_privilege or feature_not_supported or object_not_in_prerequisite_state then
  -- Managed services may withhold these.
  return table_id;
end $$;

-- The row is missing after a schema-only restore, or a TRUNCATE of all tables, until a bus connects.
create table resumable_bus.settings (
  singleton boolean primary key default true check (singleton),
  -- Retention for keys that no bus has opened.
  ring_size integer not null default 8000 check (ring_size between 0 and 1000000),
  ttl interval check (ttl between '1 second' and '1000 years'),
  -- Secret, since LISTEN and NOTIFY need no privilege.
  channel text not null default 'resumable_bus_' || replace(gen_random_uuid()::text, '-', ''),
  origin text not null default resumable_bus.origin()
);
insert into resumable_bus.settings default values;

create table resumable_bus.logs (
  key text collate "C" primary key,
  epoch text not null default resumable_bus.random_name(),
  inherited_id bigint not null default 0,
  first_id bigint not null default 1,
  last_id bigint not null default 0,
  -- Of all events ever stored.
  total_bytes bigint not null default 0,
  ended boolean not null default false,
  max_entries integer not null,
  max_bytes bigint,
  ttl interval,
  expires_at timestamptz
);
create index on resumable_bus.logs (expires_at) where expires_at is not null;

create table resumable_bus.events (
  key text collate "C",
  id bigint,
  bytes_before bigint not null,
  epoch text not null,
  dedup_key text not null,
  -- One line of JSON, without the ID. Not jsonb, which reorders keys and rejects \u0000.
  body text not null,
  primary key (key, id)
);

-- Instead of a foreign key, whose check would slow down every publish.
create function resumable_bus.delete_events() returns trigger language plpgsql set enable_seqscan = off as $$
begin
  delete from resumable_bus.events where key = old.key;
  return null;
end $$;

create trigger delete_events after delete on resumable_bus.logs for each row execute function resumable_bus.delete_events();

create table resumable_bus.states (
  key text collate "C" references resumable_bus.logs on delete cascade,
  name text collate "C",
  epoch text not null,
  last_event_id bigint not null,
  body text not null,
  primary key (key, name)
);

-- The next two are unlogged, since no row outlives its transaction.
create unlogged table resumable_bus.transactions (tx xid8 primary key default pg_current_xact_id());

create unlogged table resumable_bus.pending (
  tx xid8 default pg_current_xact_id(),
  n bigint generated always as identity,
  key text collate "C" not null,
  body text not null,
  primary key (tx, n)
);

create table resumable_bus.queued (
  key text collate "C",
  n bigint generated always as identity,
  body text not null,
  primary key (key, n)
);

---- Writing a log

-- Keys share 1,024 advisory locks, so that a transaction with many keys cannot exhaust the server's lock table.
create function resumable_bus.lock_of(key text) returns integer language sql immutable as 'select hashtext(key) & 1023';

create function resumable_bus.is_read_committed() returns boolean language sql stable as $$
  select current_setting('transaction_isolation') in ('read committed', 'read uncommitted')
$$;

create function resumable_bus.refuse_isolation_level() returns void language plpgsql as $$
begin
  raise sqlstate 'RB001' using message = 'this function of resumable_bus must run under READ COMMITTED';
end $$;

-- See notifications.ts for the format.
create function resumable_bus.notify(payload text) returns void language plpgsql as $$
begin
  perform pg_notify(channel, payload) from settings where singleton;
end $$;

-- The oldest ID from which the events fit into the limit.
create function resumable_bus.first_id_within(log resumable_bus.logs, byte_limit bigint) returns bigint language plpgsql as $$
begin
  if byte_limit is null then return log.first_id; end if;
  return coalesce(
    (select id from events
     where key = log.key and id between log.first_id and log.last_id and bytes_before >= log.total_bytes - byte_limit
     order by id limit 1),
    log.last_id + 1);
end $$;

-- Trims, renews and writes back a locked log. The byte limit spares the events from spared_id on, which buses have yet to read.
create function resumable_bus.save(log resumable_bus.logs, spared_id bigint) returns resumable_bus.logs language plpgsql as $$
declare
  kept_id bigint := greatest(log.first_id, log.last_id + 1 - log.max_entries);
begin
  if log.max_bytes is not null then
    kept_id := greatest(kept_id, least(first_id_within(log, log.max_bytes), spared_id));
  end if;
  if kept_id > log.first_id then
    delete from events where key = log.key and id between log.first_id and kept_id - 1;
    log.first_id := kept_id;
  end if;
  -- Rounded up, so that most updates of a busy log leave its indexes alone.
  log.expires_at := date_trunc('second', clock_timestamp()) + interval '1 second' + log.ttl;
  update logs
  set (epoch, inherited_id, first_id, last_id, total_bytes, ended, max_entries, max_bytes, ttl, expires_at) =
    (log.epoch, log.inherited_id, log.first_id, log.last_id, log.total_bytes, log.ended, log.max_entries, log.max_bytes, log.ttl,
     log.expires_at)
  where key = log.key;
  return log;
end $$;

-- Appends one event for each line to a locked log, unless it has ended.
create function resumable_bus.store(log resumable_bus.logs, batch_key text, lines text) returns resumable_bus.logs
language plpgsql as $$
declare
  after_id bigint := log.last_id;
  bodies text[] := string_to_array(lines, E'\n');
  -- These would be trimmed at once.
  skipped integer := greatest(cardinality(bodies) - log.max_entries, 0);
  line text;
  header text;
begin
  if log.ended then return log; end if;
  log.last_id := log.last_id + skipped;
  foreach line in array bodies[skipped + 1:] loop
    log.last_id := log.last_id + 1;
    insert into events values (log.key, log.last_id, log.total_bytes, log.epoch, batch_key || '.' || log.last_id - after_id, line);
    log.total_bytes := log.total_bytes + octet_length(line) + length('"id":,' || log.last_id);
  end loop;
  header := json_build_array(log.key, log.epoch, log.last_id, batch_key);
  -- A payload must be shorter than 8,000 bytes.
  perform notify(case when octet_length(header) + octet_length(lines) < 7999 then header || E'\n' || lines else header end);
  return save(log, after_id + 1);
end $$;

-- Locks a log until the transaction ends. Creates it if needed, and numbers its queued events.
create function resumable_bus.lock_log(log_key text) returns resumable_bus.logs language plpgsql as $$
declare
  log resumable_bus.logs;
  lines text;
begin
  if not is_read_committed() then perform refuse_isolation_level(); end if;
  perform pg_advisory_xact_lock(1919055219, lock_of(log_key));
  select * into log from logs where key = log_key for update;
  if not found then
    -- Left by a TRUNCATE of "logs", which fires no trigger.
    delete from events where key = log_key;
    -- Like a bus, it keeps 1,000 spare events for processes that lag.
    insert into logs (key, max_entries, ttl, expires_at)
    select log_key, coalesce(ring_size, 8000) + 1000, ttl, clock_timestamp() + ttl from (select) as one left join settings on singleton
    returning * into log;
  end if;
  if exists (select from queued where key = log_key) then
    -- In parts of about 100 MB, since a text value is limited to 1 GB.
    for lines in
      select string_agg(body, E'\n' order by n)
      from (select n, body, sum(octet_length(body)) over (order by n) / 100000000 as part from queued where key = log_key) as sized
      group by part order by part
    loop
      log := store(log, random_name(), lines);
    end loop;
    delete from queued where key = log_key;
  end if;
  return log;
end $$;

-- Deletes expired logs and returns their number. Call it last: it holds its locks out of order, so it must not wait for others.
create function resumable_bus.expire(max_logs integer) returns integer language plpgsql as $$
declare
  deleted integer;
begin
  delete from logs where key = any (array(
    select key from logs where expires_at < statement_timestamp() order by expires_at limit max_logs for update skip locked));
  get diagnostics deleted = row_count;
  return deleted;
end $$;

-- Without sequential scans here and below: plans are cached while the tables are still small, and under SERIALIZABLE, a scan of
-- "pending" would conflict with every other publisher.
create function resumable_bus.commit_pending() returns trigger
language plpgsql security definer set search_path = resumable_bus, pg_temp set enable_seqscan = off as $$
declare
  batch record;
  batches integer := 0;
begin
  -- Queues itself once more, behind the application's deferred checks. These may wait for another transaction or publish to
  -- further keys, which must not happen under the locks. It also outlasts SET CONSTRAINTS ALL IMMEDIATE this way.
  if tg_op = 'INSERT' then
    set constraints commit_pending deferred;
    update transactions set tx = tx where tx = new.tx;
    return null;
  end if;

  delete from transactions where tx = new.tx;
  perform pg_advisory_xact_lock(1919055219, number)
  from (select distinct lock_of(key) as number from pending where tx = new.tx order by 1) as locks;

  if is_read_committed() then
    for batch in
      with taken as (delete from pending where tx = new.tx returning *)
      select key, string_agg(body, E'\n' order by n) as lines from taken group by key
    loop
      perform store(lock_log(batch.key), random_name(), batch.lines);
      batches := batches + 1;
    end loop;
    -- Keeps the tables bounded while no bus is open.
    perform expire(2 * batches);
  else
    for batch in
      with taken as (delete from pending where tx = new.tx returning *),
        moved as (insert into queued (key, body) select key, body from taken order by n)
      select distinct key from taken
    loop
      perform notify(json_build_array(batch.key)::text);
    end loop;
  end if;
  return null;
end $$;

create constraint trigger commit_pending after insert or update on resumable_bus.transactions
deferrable initially deferred for each row execute function resumable_bus.commit_pending();
-- Also under session_replication_role = replica, which bulk loaders set.
alter table resumable_bus.transactions enable always trigger commit_pending;

-- Adds a valid event to the transaction. Returns false, and adds nothing, if the log has ended.
create function resumable_bus.stage(log_key text, event_json text) returns boolean
language plpgsql security definer set search_path = resumable_bus, pg_temp set enable_seqscan = off as $$
begin
  if exists (select from logs where key = log_key and ended) then return false; end if;
  insert into pending (key, body) values (log_key, event_json);
  insert into transactions default values on conflict do nothing;
  return true;
end $$;

---- Functions for applications

-- Publishes an event if and when the transaction commits. data is JSON, and extra is a JSON object with further fields of the event.
create function resumable_bus.publish(key text, type text, data text default null, extra text default null) returns boolean
language plpgsql set search_path = resumable_bus, pg_temp as $$
declare
  body text;
  members text;
begin
  if key is null or octet_length(key) not between 1 and 1024 then
    raise invalid_parameter_value using message = 'resumable_bus.publish: key must have 1 to 1024 bytes';
  end if;
  if type is null or type !~ E'^[^\r\n]+$' then
    raise invalid_parameter_value using message = 'resumable_bus.publish: type must be one non-empty line';
  end if;
  if type in ('slow_client_warning', 'client_evicted', 'state_resync_required', 'replay_complete', 'snapshot', 'stream_error',
      'stream_ended') then
    raise invalid_parameter_value using message = format('resumable_bus.publish: type "%s" is reserved', type);
  end if;
  -- The cast rejects what is not JSON.
  body := '{"v":1,"type":' || to_json(type) || ',"data":' || coalesce(data::json::text, 'null');
  if extra is not null then
    if json_typeof(extra::json) <> 'object' then
      raise invalid_parameter_value using message = 'resumable_bus.publish: extra must be a JSON object';
    end if;
    if array(select json_object_keys(extra::json)) && '{id,v,type,data}' then
      raise invalid_parameter_value using message = 'resumable_bus.publish: extra must not contain id, v, type or data';
    end if;
    members := btrim(right(left(btrim(extra, E' \t\r\n'), -1), -1), E' \t\r\n');
    if members <> '' then body := body || ',' || members; end if;
  end if;
  -- Valid JSON has line breaks only as white space.
  body := replace(body || '}', E'\n', ' ');
  if octet_length(body) > 16777216 then
    raise program_limit_exceeded using message = 'resumable_bus.publish: the event exceeds 16 MiB';
  end if;
  -- The cheap test comes first. jsonb rejects some escapes, which have no bearing on the depth.
  if octet_length(body) - octet_length(replace(replace(body, '[', ''), '{', '')) > 513 then
    if jsonb_path_exists(regexp_replace(body, E'\\\\.', '', 'g')::jsonb,
        'strict $.**{513} ? (@.type() == "array" || @.type() == "object")') then
      raise program_limit_exceeded using message = 'resumable_bus.publish: the event is nested more than 512 levels deep';
    end if;
  end if;
  return stage(key, body);
end $$;

create function resumable_bus.publish(key text, type text, data json, extra json default null) returns boolean
language sql as 'select resumable_bus.publish(key, type, data::text, extra::text)';

create function resumable_bus.publish(key text, type text, data jsonb, extra jsonb default null) returns boolean
language sql as 'select resumable_bus.publish(key, type, data::text, extra::text)';

-- The cursor of the last event that the calling query's snapshot sees: <epoch>:<id>, or <id> if the log does not exist yet.
create function resumable_bus.cursor(key text) returns text
language plpgsql stable strict security definer set search_path = resumable_bus, pg_temp set enable_seqscan = off as $$
declare
  log resumable_bus.logs;
begin
  select * into log from logs where logs.key = $1;
  if log.ended then return log.epoch || ':' || log.last_id; end if;
  return concat(log.epoch || ':', coalesce(log.last_id, 0) + (select count(*) from queued where queued.key = $1));
end $$;

-- Numbers queued events and deletes expired logs, for up to max_logs keys each. Returns whether there may be more to do.
create function resumable_bus.cleanup(max_logs integer default 1000) returns boolean
language plpgsql security definer set search_path = resumable_bus, pg_temp set enable_seqscan = off as $$
declare
  log_key text;
  numbered integer := 0;
begin
  for log_key in select distinct key from queued loop
    exit when numbered = max_logs;
    continue when not pg_try_advisory_xact_lock(1919055219, lock_of(log_key));
    perform lock_log(log_key);
    numbered := numbered + 1;
  end loop;
  return greatest(numbered, expire(max_logs)) = max_logs;
end $$;

-- Starts a new epoch in every log, which keeps its events. Running processes reconnect when they find that the channel has changed.
create function resumable_bus.reset_epochs() returns void
language plpgsql security definer set search_path = resumable_bus, pg_temp as $$
begin
  if not is_read_committed() then perform refuse_isolation_level(); end if;
  update settings set origin = default, channel = default where singleton;
  perform pg_advisory_xact_lock(1919055219, number) from generate_series(0, 1023) as number;
  update logs set epoch = random_name(), inherited_id = last_id where true;
end $$;

---- Functions for the driver. Those that lock a log give up soon, so that one stuck key does not occupy all connections.

create function resumable_bus.connect() returns void
language plpgsql security definer set search_path = resumable_bus, pg_temp as $$
begin
  if pg_is_in_recovery() then
    raise read_only_sql_transaction using message = 'the server is a standby, and resumable_bus needs the primary';
  end if;
  insert into settings default values on conflict do nothing;
  perform from settings where origin <> origin() for update;
  if found then perform reset_epochs(); end if;
end $$;

-- Null if connect() is due, as after a failover behind a pooler, which no client connection notices.
create function resumable_bus.channel() returns text
language sql security definer set search_path = resumable_bus, pg_temp as 'select channel from settings where origin = origin()';

create function resumable_bus.has_lost(log resumable_bus.logs, seen_id bigint, seen_dedup_key text) returns boolean
language plpgsql as $$
begin
  return log.last_id < seen_id
    or seen_dedup_key <> '' and exists (select from events where key = log.key and id = seen_id and dedup_key <> seen_dedup_key);
end $$;

-- SharedLog.sync. A bus that sees an epoch for the first time stores its retention settings, which SQL publishers then apply.
create function resumable_bus.sync(
  log_key text, seen_epoch text, seen_id bigint, seen_dedup_key text, entry_limit integer, byte_limit bigint, lifetime interval)
returns json
language plpgsql security definer set search_path = resumable_bus, pg_temp set enable_seqscan = off set lock_timeout = 500 as $$
declare
  log resumable_bus.logs;
begin
  select * into log from logs where key = log_key;
  if not found
    or log.expires_at < clock_timestamp() + log.ttl / 2
    or exists (select from queued where key = log_key)
    or log.epoch = seen_epoch and has_lost(log, seen_id, seen_dedup_key)
    or log.epoch <> seen_epoch and (log.max_entries, log.max_bytes, log.ttl) is distinct from (entry_limit, byte_limit, lifetime)
  then
    log := lock_log(log_key);
    if log.epoch <> seen_epoch then
      if log.expires_at < clock_timestamp() then
        delete from logs where key = log_key;
        log := lock_log(log_key);
      end if;
      log.max_entries := entry_limit;
      log.max_bytes := byte_limit;
      log.ttl := lifetime;
    elsif has_lost(log, seen_id, seen_dedup_key) then
      log.epoch := random_name();
      log.inherited_id := log.last_id;
      perform notify(json_build_array(log_key)::text);
    end if;
    log := save(log, log.first_id);
    perform expire(2);
  end if;
  return json_build_object(
    'epoch', log.epoch, 'inheritedId', log.inherited_id, 'firstId', log.first_id, 'lastId', log.last_id, 'ended', log.ended,
    'firstIdWithinBytes', first_id_within(log, byte_limit),
    'lastDedupKey', coalesce((select dedup_key from events where key = log_key and id = log.last_id), ''));
end $$;

-- SharedLog.append
create function resumable_bus.append(log_key text, seen_epoch text, batch_key text, after_id bigint, batch_size integer, lines text)
returns json
language plpgsql security definer set search_path = resumable_bus, pg_temp set enable_seqscan = off set lock_timeout = 500 as $$
declare
  log resumable_bus.logs := lock_log(log_key);
  stored_id bigint;
begin
  if log.epoch <> seen_epoch then return '"epoch"'; end if;
  if log.last_id > after_id then
    select id into stored_id from events where key = log_key and id > after_id and dedup_key = batch_key || '.' || batch_size;
    if found then return to_json(stored_id); end if;
  end if;
  if log.ended then return '"ended"'; end if;
  log := store(log, batch_key, lines);
  return to_json(log.last_id);
end $$;

-- SharedLog.read. A page has up to 500 events, and ends with the one that exceeds a megabyte.
create function resumable_bus.read(log_key text, after_id bigint, to_id bigint) returns setof resumable_bus.events
language plpgsql stable security definer set search_path = resumable_bus, pg_temp set enable_seqscan = off as $$
declare
  oldest record;
begin
  select id, bytes_before into oldest from events where key = log_key and id > after_id order by id limit 1;
  return query
    select * from events
    where key = log_key and id between oldest.id and least(to_id, oldest.id + 499) and bytes_before < oldest.bytes_before + 1000000
    order by id;
end $$;

-- SharedLog.end
create function resumable_bus.end_log(log_key text, seen_epoch text) returns json
language plpgsql security definer set search_path = resumable_bus, pg_temp set enable_seqscan = off set lock_timeout = 500 as $$
declare
  log resumable_bus.logs := lock_log(log_key);
begin
  if log.epoch <> seen_epoch then return '"epoch"'; end if;
  log.ended := true;
  perform save(log, log.first_id), notify(json_build_array(log_key)::text);
  return '"ended"';
end $$;

create function resumable_bus.renew(log_key text) returns void
language plpgsql security definer set search_path = resumable_bus, pg_temp set enable_seqscan = off set lock_timeout = 500 as $$
begin
  update logs set expires_at = clock_timestamp() + ttl where key = log_key;
end $$;

create function resumable_bus.broadcast(payloads text[]) returns void
language plpgsql security definer set search_path = resumable_bus, pg_temp as $$
begin
  perform notify(payload) from unnest(payloads) as payload;
end $$;

-- For processes that cannot listen. Returns the keys whose logs differ from the caller's marks, with their new marks.
create function resumable_bus.poll(log_keys text[], marks text[]) returns table (log_key text, mark text)
language sql stable security definer set search_path = resumable_bus, pg_temp as $$
  select known.key, present.mark
  from unnest(log_keys, marks) as known (key, mark)
    left join logs on logs.key = known.key,
    lateral (select concat_ws(':', epoch, last_id, ended) as mark) as present
  where present.mark <> known.mark or known.key in (select key from queued)
$$;

create function resumable_bus.load_state(log_key text, state_name text) returns setof resumable_bus.states
language sql stable security definer set search_path = resumable_bus, pg_temp as $$
  select * from states where key = log_key and name = state_name
$$;

create function resumable_bus.save_state(
  log_key text, state_name text, state_epoch text, state_id bigint, state_json text, seen_id bigint, seen_dedup_key text)
returns void
language plpgsql security definer set search_path = resumable_bus, pg_temp set enable_seqscan = off set lock_timeout = 500 as $$
declare
  log resumable_bus.logs;
begin
  select * into log from logs where key = log_key and epoch = state_epoch for share;
  if not found or has_lost(log, seen_id, seen_dedup_key) then return; end if;
  insert into states values (log_key, state_name, state_epoch, state_id, state_json)
  on conflict (key, name) do update set epoch = state_epoch, last_event_id = state_id, body = state_json
  where states.epoch <> state_epoch or states.last_event_id <= state_id;
end $$;

-- The database's default privileges may have withheld this. USAGE on the schema still decides who can call them.
grant execute on all functions in schema resumable_bus to public;

end $install$;
