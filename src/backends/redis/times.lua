-- The times of events, for maxAgeMs. This text goes before that of append.lua and stream.lua.
--
-- A time is a pending entry of the consumer group `times`, which nobody reads through: Redis stamps it with its own clock, indexes
-- it by ID, and saves and replicates it with the stream. An event is as old as the first time at or after its ID. So a batch needs
-- only one, and events that were stored without one get the next. The entries themselves stay as earlier versions expect them.

local function record_time(entry_id)
  redis.call('XCLAIM', KEYS[1], 'times', 'bus', '0', entry_id, 'FORCE', 'JUSTID')
end

-- Deleting an entry does not delete its time. The count keeps a call short; later ones remove the rest.
local function remove_times_before(entry_id)
  local ids = {}
  for i, time in ipairs(redis.call('XPENDING', KEYS[1], 'times', '-', '(' .. entry_id, 1000)) do ids[i] = time[1] end
  if ids[1] then redis.call('XACK', KEYS[1], 'times', unpack(ids)) end
end

