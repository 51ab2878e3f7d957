-- Shared records on one Redis server; see leader/records/model.py.
--
-- KEYS  [1]  leader:<cluster>:record-stamps   hash: path -> stamp
--       [2]  leader:<cluster>:records         hash: path -> JSON
-- ARGV  [1]  channel for changes, leader:<cluster>:<db>:records
--       [2]  page size: the script stops after the request with which the bytes of JSON reach it
--       then four for each request: operation, path, stamp, JSON
--       read     changes nothing
--       write    stores and publishes the record if its stamp is greater than the stored one
--       delete   removes the record if it still has this stamp
--
-- Returns {stamp, JSON} for each executed request, as stored afterwards; "" if missing. Only a read returns the JSON.
-- Publishes "path stamp JSON". Subscribers limit the size of messages, so they must read a large record themselves.

local MAX_PUBLISHED_BYTES = 32768

local replies, room = {}, tonumber(ARGV[2])
for i = 3, #ARGV, 4 do
  local operation, path, stamp, json = unpack(ARGV, i, i + 3)
  local stored = run('HGET', KEYS[1], path) or ''
  if operation == 'write' and stamp > stored then
    run('HSET', KEYS[2], path, json)
    run('HSET', KEYS[1], path, stamp)
    redis.pcall('PUBLISH', ARGV[1], path .. ' ' .. stamp .. ' ' .. (#json <= MAX_PUBLISHED_BYTES and json or ''))
    stored = stamp
  elseif operation == 'delete' and stamp == stored then
    run('HDEL', KEYS[1], path)
    run('HDEL', KEYS[2], path)
    stored = ''
  end
  local found = operation == 'read' and run('HGET', KEYS[2], path) or ''
  replies[#replies + 1] = {stored, found}
  room = room - #json - #found
  if room <= 0 then break end
end
return replies
