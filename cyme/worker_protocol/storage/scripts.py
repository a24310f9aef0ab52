"""The Lua scripts that add and remove items. All but ``SHRINK`` take ``KEYS`` first.

==============  ====================================================================================
key             content
==============  ====================================================================================
``MESSAGES``    a hash of the copies by task id; the field with the empty name has their total size
``MOMENTS``     a sorted set of the same ids, by the time of the failure
``ITEMS``       a hash of each item's label by its id; the field with the empty name has their size
``ORDER``       the labels in lexical order. A label has an item's share, time, size and id
``SHARES``      a sorted set of the shares, by their size
``GAVE_WAY``    a list of digests of the latest task ids whose copies gave way
==============  ====================================================================================

``ITEMS``, ``ORDER`` and ``SHARES`` are the index. A result has its key as its id, and its expiry as
its time.
"""

from cyme.worker_protocol.failed_tasks import AGE_S_MAX, COUNT_MAX, MESSAGES, MOMENTS

ITEMS = "cyme.failed.items"
ORDER = "cyme.failed.order"
SHARES = "cyme.failed.shares"
GAVE_WAY = "cyme.failed.gave-way"
KEYS = (MESSAGES, MOMENTS, ITEMS, ORDER, SHARES, GAVE_WAY)

#: The share of results. The names of all other shares begin with ``task:``.
RESULTS = "results"
#: About this much memory goes to an item's entries in the keys above.
OVERHEAD_BYTES = 500
#: A script removes at most this many items, because Redis serves nobody meanwhile.
REMOVED_MAX = 300
GAVE_WAY_MAX = 5_000
DIGEST_CHARS = 10

#: A result that gives way stays this long for a caller who waits, and keeps only a small content.
RESULT_GRACE_S = 60
SMALL_RESULT_BYTES = 4096

_INDEX = rf"""
local messages, moments, items, order, shares, gave_way = unpack(KEYS, 1, 6)
local call = redis.call

local function check_index()
    if call('EXISTS', items, order, shares) < 3 then call('DEL', items, order, shares) end
end
local function parse(label) return string.match(label, '^([^\n]*)\n([^\n]*)\n(%d+)\n(.*)$') end
local function start_of(share, at) return share .. '\n' .. string.format('%017.6f', at) end
local function count(hash, bytes)
    if call('HINCRBY', hash, '', bytes) <= 0 and call('HLEN', hash) == 1 then call('DEL', hash) end
end
local function unlist(id)
    local label = call('HGET', items, id)
    if not label then return end
    local share, _, bytes = parse(label)
    call('HDEL', items, id)
    call('ZREM', order, label)
    if tonumber(call('ZINCRBY', shares, -bytes, share)) <= 0 then call('ZREM', shares, share) end
    count(items, -bytes)
end
local function list(id, share, at, length)
    unlist(id)
    share = string.gsub(share, '\n', ' ')
    local bytes = length + {OVERHEAD_BYTES}
    local label = start_of(share, at) .. '\n' .. bytes .. '\n' .. id
    call('HSET', items, id, label)
    call('ZADD', order, 0, label)
    call('ZINCRBY', shares, bytes, share)
    count(items, bytes)
end
local function remove(id)
    local length = call('HSTRLEN', messages, id)
    call('ZREM', moments, id)
    unlist(id)
    if length == 0 then return false end
    call('HDEL', messages, id)
    count(messages, -length)
    return true
end
"""

# A full Redis refuses a write that may need memory only if it is a script's first. So the ZADD,
# which never changes anything, finds out whether Redis is full, and the ZREM lets the script go on.
_BEGIN = f"""{_INDEX}
local budget, now, conflicts, has_noted = tonumber(ARGV[1]), tonumber(ARGV[2]), {{}}, false
local trial = redis.pcall('ZADD', shares, 'XX', 0, '')
if type(trial) == 'table' and string.find(trial.err, 'OOM') then
    budget = 0
    call('ZREM', shares, '')
end
check_index()
local function note(id)
    call('LPUSH', gave_way, string.sub(redis.sha1hex(id), 1, {DIGEST_CHARS}))
    has_noted = true
end
"""

_END = rf"""
local left, results = {REMOVED_MAX}, {{}}
for _, id in ipairs(call('ZRANGEBYSCORE', moments, '-inf', now - {AGE_S_MAX}, 'LIMIT', 0, left)) do
    remove(id)
    left = left - 1
end
local expired = '(' .. start_of('{RESULTS}', now)
for _, label in ipairs(call('ZRANGEBYLEX', order, '[{RESULTS}', expired, 'LIMIT', 0, left)) do
    unlist(select(4, parse(label)))
    left = left - 1
end
while left > 0 and (
    tonumber(call('HGET', items, '') or 0) > budget or call('ZCARD', order) > {COUNT_MAX}
) do
    local largest = call('ZRANGE', shares, -1, -1)[1]
    local oldest = call('ZRANGEBYLEX', order, '[' .. largest .. '\n', '+', 'LIMIT', 0, 1)[1]
    local id = select(4, parse(oldest))
    if remove(id) then note(id) elseif largest == '{RESULTS}' then table.insert(results, id) end
    left = left - 1
end
if has_noted then
    call('LTRIM', gave_way, 0, {GAVE_WAY_MAX - 1})
    call('EXPIRE', gave_way, {AGE_S_MAX})
end
if #ARGV > 2 then
    for key = 1, 5 do call('EXPIRE', KEYS[key], {AGE_S_MAX}) end
end
return {{left, results, conflicts}}
"""

#: Removes what is too old or exceeds the budget. Takes the budget and the time. Returns how many
#: more items it could have removed, the results that must shrink, and the conflicts of ``KEEP``.
TRIM = _BEGIN + _END

#: Adds copies and trims. Each has its id, task name, time, entry, and the digest of the entry that
#: it may replace. Any other entry is a conflict. An empty entry stands for one that cannot fit.
KEEP = f"""{_BEGIN}
for first = 3, #ARGV, 5 do
    local id, name, at, entry, replaced = unpack(ARGV, first, first + 4)
    local earlier = call('HGET', messages, id)
    if entry == '' then
        remove(id)
        note(id)
    elseif earlier and redis.sha1hex(earlier) ~= replaced then
        table.insert(conflicts, {{(first - 3) / 5, earlier}})
    else
        call('HSET', messages, id, entry)
        count(messages, #entry - #(earlier or ''))
        call('ZADD', moments, at, id)
        list(id, 'task:' .. name, at, #entry)
    end
end
{_END}"""

#: Adds a result to the index and trims. Takes its key, its expiry and its length.
COUNT_RESULT = f"{_BEGIN} list(ARGV[3], '{RESULTS}', ARGV[4], ARGV[5]) {_END}"

#: Makes all keys agree with ``MESSAGES`` about some task ids, and trims.
MEND = f"""{_BEGIN}
for number = 3, #ARGV do
    local id = ARGV[number]
    local entry, label = call('HGET', messages, id), call('HGET', items, id)
    if entry then
        local at = call('ZSCORE', moments, id) or label and select(2, parse(label)) or now
        local header = string.find(entry, '"task":', 1, true)
        local name = header and string.match(entry, '^"task": ?"([^"]*)"', header) or ''
        call('ZADD', moments, at, id)
        list(id, 'task:' .. string.sub(name, 1, 200), at, #entry)
    else
        remove(id)
    end
end
if call('HLEN', messages) == 1 then call('DEL', messages) end
{_END}"""

#: Removes a copy, and pushes a message to any further keys. Returns whether the copy existed.
MOVE = f"""{_INDEX}
check_index()
if not remove(ARGV[1]) then return 0 end
for queue = 7, #KEYS do call('LPUSH', KEYS[queue], ARGV[2]) end
return 1
"""

#: Makes the results in its keys give way.
SHRINK = f"""
local function without_content(text)
    local meta = cjson.decode(text)
    if meta.status == 'SUCCESS' then
        meta.result.content, meta.result.headers, meta.result.truncated = '', {{}}, true
    end
    meta.traceback, meta.children = cjson.null, nil
    return cjson.encode(meta)
end
for _, key in ipairs(KEYS) do
    if redis.call('STRLEN', key) > {SMALL_RESULT_BYTES} then
        local is_read, rest = pcall(without_content, redis.call('GET', key))
        redis.call('DEL', key)
        if is_read then redis.call('SET', key, rest) end
    end
    redis.call('EXPIRE', key, {RESULT_GRACE_S})
end
"""
