#!lua
-- The guarded step. KEYS: the gate's record, a hash; what became of the steps that
-- ran on its present version, a hash; then the keys that the commands name.
-- ARGV: the version that was judged; a random word that names the step; how many
-- fields of the record change, each with its new value; then the commands, each
-- after its length. Versions and tokens are texts here, and never numbers.
--
-- A step may arrive twice, and late, since whoever gets no answer sends it again.
-- It runs once: either its outcome is still known, or the version has changed,
-- and never comes back.
local record, outcomes = KEYS[1], KEYS[2]
local longest = 7999 -- the most values that Lua's unpack returns
local at = 0
local function take()
	at = at + 1
	return ARGV[at]
end

local judged, step = take(), take()
local version = redis.call('HGET', record, 'version') or ''
local outcome = redis.call('HGET', outcomes, step)
if not outcome then
	if version ~= judged then
		return {'changed', '', redis.call('HGETALL', record)}
	end
	-- Nothing is rolled back, so fail before the first write.
	if not redis.acl_check_cmd('HSET', outcomes, step, '') then
		return redis.error_reply('NOPERM the gate needs the right to HSET ' .. outcomes)
	end
	local changes = tonumber(take())
	local first = at + 2 * changes + 1
	while first <= #ARGV do
		local words = tonumber(ARGV[first])
		if words > longest then
			return redis.error_reply('TOOLONG a command has ' .. words .. ' words, and a script can pass at most ' .. longest)
		end
		first = first + words + 1
	end
	if changes > 0 or redis.call('HLEN', outcomes) >= 100 then
		version = step
		redis.call('HSET', record, 'version', version)
		redis.call('DEL', outcomes)
	end
	for _ = 1, changes do
		local field, value = take(), take()
		redis.call('HSET', record, field, value)
	end
	outcome = ''
	local ran = 0
	while at < #ARGV and outcome == '' do
		local command = {}
		for i = 1, tonumber(take()) do
			command[i] = take()
		end
		local answer = redis.pcall(unpack(command))
		if type(answer) == 'table' and answer.err then
			outcome = ran .. ' ' .. answer.err
		end
		ran = ran + 1
	end
	redis.call('HSET', outcomes, step, outcome)
end
if version == judged then
	return {'ran', outcome, {}}
end
return {'ran', outcome, redis.call('HGETALL', record)}
