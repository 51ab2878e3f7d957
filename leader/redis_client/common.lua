-- Helpers that are prepended to all scripts when they are loaded.

-- Lua's numbers are doubles: never print one as a float.
local function text(number)
  return string.format('%.0f', number)
end

local function fail(reason, key)
  error('LEADERKEY ' .. reason .. ' ' .. key, 0)
end

-- Run every command through this wrapper, so that errors name the command even if the server's ACL errors do not.
local function run(command, ...)
  local reply = redis.pcall(command, ...)
  if type(reply) ~= 'table' or not reply.err then return reply end
  if string.find(reply.err, 'WRONGTYPE', 1, true) then fail('wrongtype', (...)) end
  error('LEADERCOMMAND ' .. command .. ' ' .. reply.err, 0)
end

-- Search as plain text: a pattern search would dominate the script's run time.
local function field(info, name)
  local _, before = string.find(info, '\n' .. name .. ':', 1, true)
  return before and string.match(info, '^[^\r\n]*', before + 1)
end

-- Hosted services leave out fields of INFO, or fill them with zeros.
local function required_field(info, name)
  local value = field(info, name)
  if not (value and string.find(value, '[^0]')) then error('LEADERINFO ' .. name, 0) end
  return value
end

-- Without a run id, a restart with older data would go unnoticed (rule R1), and so would a second address (R7).
local function process_of(server, replication)
  return required_field(server, 'run_id') .. ':' .. (field(replication, 'master_replid') or '')
end

-- Check that this server still has the data written under that process identity. A master changes its replication id when
-- its first replica connects (redis-cli --rdb is one) or the backlog is freed; it keeps its data and clears the second id.
-- A promoted replica keeps its former master's id as the second id, and Redis 7 counts the bytes replicated from it.
local function has_kept(writer, process, replication)
  if writer == process then return true end
  local run_id = string.match(process, '^[^:]+:')
  if not run_id or string.sub(writer, 1, #run_id) ~= run_id then return false end
  if field(replication, 'master_replid2') ~= string.rep('0', 40) then return false end
  return (field(run('INFO', 'stats'), 'total_net_repl_input_bytes') or '0') == '0'
end

local function wall_clock_ms()
  local time = run('TIME')
  return tonumber(time[1]) * 1000 + math.floor(tonumber(time[2]) / 1000)
end

