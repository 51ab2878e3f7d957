-- A digest of each job's stored runs, so that an agent can fetch only the jobs that have changed.
--
-- KEYS  [1]  leader:<cluster>:jobs, as in jobs.lua
-- Returns {job, digest, job, digest, ...}.

local found = run('HGETALL', KEYS[1])
for i = 2, #found, 2 do found[i] = string.sub(redis.sha1hex(found[i]), 1, 16) end
return found
