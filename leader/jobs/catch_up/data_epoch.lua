-- The data epoch of one Redis server: the period since it last lost data. See leader/jobs/catch_up/evidence.py.
--
-- No agent restores this key, so it disappears with the claims. The call begins a new epoch if the key is missing, or
-- comes from an older file or another server.
--
-- KEYS  [1]  leader:<cluster>:data-epoch   hash: id, since_ms, process, generation, node
-- ARGV  [1]  a unique ID for a new epoch   [2] the caller's node   [3] its quorum generation
--       [4]  its wall clock                [5] the time to which its clock was last stepped, or 0
--
-- Returns {id, since_ms}, both strings.

local KEY, NEW_ID, NODE = KEYS[1], ARGV[1], ARGV[2]
local GENERATION, WALL_MS, STEPPED_MS = tonumber(ARGV[3]), tonumber(ARGV[4]), tonumber(ARGV[5])

local replication = run('INFO', 'replication')
local process = process_of(run('INFO', 'server'), replication)
local stored = run('HMGET', KEY, 'id', 'since_ms', 'process', 'generation', 'node')
local id, since_ms, writer, generation, node = stored[1], tonumber(stored[2]), stored[3], tonumber(stored[4]), stored[5]

-- The majorities of an earlier list of servers need not overlap with those of this one.
local is_valid = id and since_ms and writer and generation and generation >= GENERATION
if not (is_valid and has_kept(writer, process, replication)) then
  -- An epoch that is dated too early would hide a loss, so the later clock counts.
  id, since_ms = NEW_ID, math.max(WALL_MS, wall_clock_ms())
  run('HSET', KEY, 'id', id, 'since_ms', text(since_ms), 'process', process, 'generation', ARGV[3], 'node', NODE)
elseif node == NODE and STEPPED_MS > since_ms then
  -- Both clocks may have been behind, as on a machine that has just booted.
  since_ms = STEPPED_MS
  run('HSET', KEY, 'since_ms', text(since_ms))
end
return {id, text(since_ms)}
