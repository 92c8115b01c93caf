-- Idempotency keys. This text goes after that of times.lua.
--
-- A key is a consumer of the group `keys`, which nobody reads through, and its event is that consumer's only pending entry. Redis
-- indexes those both ways. Unlike a hash, they expire, move between shards and are deleted with the stream, and need no other permission.

-- Returns the ID of the event as text, even if it was deleted since.
local function id_of_key(name)
  local pending = redis.call('XPENDING', KEYS[1], 'keys', '-', '+', '1', name)[1]
  return pending and string.sub(pending[1], 3)
end

local function record_key(name, entry_id)
  redis.call('XCLAIM', KEYS[1], 'keys', name, '0', entry_id, 'FORCE', 'JUSTID')
end

local function remove_key(name)
  redis.call('XGROUP', 'DELCONSUMER', KEYS[1], 'keys', name)
end

-- Deleting an entry does not delete its key. The count keeps a call short. Returns true if there may be more to remove.
local function remove_keys_before(entry_id)
  local page = redis.call('XPENDING', KEYS[1], 'keys', '-', '(' .. entry_id, '1000')
  if #page == 1000 and not redis.call('XPENDING', KEYS[1], 'keys', entry_id, '+', '1')[1] then
    redis.call('XGROUP', 'DESTROY', KEYS[1], 'keys')
    return false
  end
  for _, pending in ipairs(page) do remove_key(pending[2]) end
  return #page == 1000
end

local function has_keys(groups)
  for _, group in ipairs(groups or redis.call('XINFO', 'GROUPS', KEYS[1])) do
    if group[2] == 'keys' then return true end
  end
end

