"""The Lua scripts of a session. Each is one atomic step.

``KEYS`` of every script begin with these, of which the first two are Kombu's:

===========  =======================================================================================
``records``  a hash of ``[message, exchange, routing key]`` by delivery tag
``times``    a sorted set of the tags, by the time from which the visibility timeout counts
``marks``    a sorted set of all sessions, by their expiry in milliseconds of Redis's clock
``taken``    a hash of the session's tags: ``reserved`` or ``started``, a space, and their list
``closed``   exists if the session is closed
===========  =======================================================================================

A record names the default exchange and the queue that the message came from. So Kombu too returns
the message to that queue alone.
"""

#: A mark expires this many seconds after its last renewal.
MARK_S = 60

#: A closed session refuses a delayed request for this many seconds.
_CLOSED_S = 24 * 3600

CLOSED_ERROR = "CLOSED this worker was out of reach for so long that its tasks were returned"

_PRELUDE = """
local records, times, marks, taken, closed = unpack(KEYS, 1, 5)

local function now_ms()
    local time = redis.call('TIME')
    return time[1] * 1000 + math.floor(time[2] / 1000)
end

local function record(tag, time, list, queue_json, message)
    redis.call('HSET', records, tag, '[' .. message .. ', "", ' .. queue_json .. ']')
    redis.call('ZADD', times, time, tag)
    redis.call('HSET', taken, tag, 'reserved ' .. list)
end

local function forget(...)
    redis.call('HDEL', taken, ...)
    redis.call('ZREM', times, ...)
    return redis.call('HDEL', records, ...)
end
"""

#: A full Redis allows a script all writes after a removal. So marks do not expire for lack of
#: memory, and tasks still return. A Redis that refuses every write fails the script here.
_WRITING = f"{_PRELUDE} redis.call('ZREM', marks, '')"

_REFUSE_CLOSED = f"""
if redis.call('EXISTS', closed) == 1 then return redis.error_reply('{CLOSED_ERROR}') end
"""

#: Runs each command that a later step needs. A refusal in the middle of one would lose a message.
CHECK = f"""{_WRITING}
now_ms()
redis.call('EXISTS', closed)
redis.call('HSCAN', taken, 0)
redis.call('RPUSH', taken .. '.check', '')
redis.call('RPOP', taken .. '.check')
record('check', 0, '', '""', '""')
forget('check')
"""

#: Acknowledges some tags, and then takes messages in the order in which ``BRPOP`` would. The lists
#: follow the five keys, by priority and then by queue. Returns a queue's number and a message for
#: each. ``ARGV``: whether queues take turns, the number of queues, their names in JSON, the prefix
#: of tags, the first number of a tag, how many to take, the time of the records, and the tags.
TAKE = f"""{_PRELUDE}
local takes_turns, queues = ARGV[1] == '1', tonumber(ARGV[2])
local prefix, number, most, time = unpack(ARGV, queues + 3, queues + 6)
if #ARGV > queues + 6 then forget(unpack(ARGV, queues + 7)) end
{_REFUSE_CLOSED}
local order, is_empty, found = {{}}, {{}}, {{}}
for queue = 1, queues do order[queue] = queue end

local function pop()
    if queues == 0 then return end
    for first = 5, #KEYS - 1, queues do
        for position, queue in ipairs(order) do
            local list = KEYS[first + queue]
            local message = not is_empty[list] and redis.call('RPOP', list)
            if message then
                if takes_turns then table.insert(order, table.remove(order, position)) end
                return queue, list, message
            end
            is_empty[list] = true
        end
    end
end

for count = 0, most - 1 do
    local queue, list, message = pop()
    if not queue then
        -- Redis notifies the caller of the next change of the keys that it has read.
        redis.call('EXISTS', unpack(KEYS, 6))
        break
    end
    record(prefix .. string.format('%d', number + count), time, list, ARGV[2 + queue], message)
    table.insert(found, queue)
    table.insert(found, message)
end
return found
"""

#: Records a message that ``BRPOP`` has taken.
RECORD = f"{_WRITING} record(unpack(ARGV))"

ACKNOWLEDGE = f"{_PRELUDE} forget(unpack(ARGV))"

#: Notes that a task starts, unless the session is closed.
START = f"""{_WRITING}
if redis.call('EXISTS', closed) == 1 then return 0 end
local entry = redis.call('HGET', taken, ARGV[1])
if entry then redis.call('HSET', taken, ARGV[1], (string.gsub(entry, '^%a+', 'started'))) end
return 1
"""

#: Renews the mark, and a part of the records. Returns the next cursor, and whether it is closed.
RENEW = f"""{_WRITING}
local mark, time, cursor = unpack(ARGV)
redis.call('ZADD', marks, now_ms() + {MARK_S * 1000}, mark)
local page = redis.call('HSCAN', taken, cursor, 'COUNT', 500)
for at = 1, #page[2], 2 do redis.call('ZADD', times, 'XX', time, page[2][at]) end
return {{page[1], redis.call('EXISTS', closed)}}
"""

#: Returns Redis's time, and then each mark and its expiry if it has expired or contains a text.
#: It fails whenever a renewal would, so that such a time counts as an outage.
SURVEY = f"""{_WRITING}
local now = now_ms()
local all = redis.call('ZRANGEBYSCORE', marks, '-inf', ARGV[1] and '+inf' or now, 'WITHSCORES')
local found = {{now}}
for at = 1, #all, 2 do
    local mark, expiry = all[at], tonumber(all[at + 1])
    if expiry <= now or string.find(mark, ARGV[1], 1, true) then
        table.insert(found, mark)
        table.insert(found, expiry)
    end
end
return found
"""

#: Closes a session and returns its tags. If a mark is given, it must still be expired.
CLOSE = f"""{_WRITING}
if ARGV[1] and tonumber(redis.call('ZSCORE', marks, ARGV[1]) or 0) > now_ms() then return end
redis.call('SET', closed, '', 'EX', {_CLOSED_S})
return redis.call('HKEYS', taken)
"""

#: Returns the entry and the record of each tag.
READ = f"""{_PRELUDE}
local found = {{}}
for _, tag in ipairs(ARGV) do
    table.insert(found, {{redis.call('HGET', taken, tag), redis.call('HGET', records, tag)}})
end
return found
"""

#: Returns messages, unless somebody else has. Each has its list among the further keys, and three
#: arguments: its tag, ``RPUSH``, ``LPUSH`` or a time, and its text. With a time, the text is a
#: record, which stays until its visibility timeout.
RETURN = f"""{_WRITING}
local count = 0
for at = 1, #KEYS - 5 do
    local tag, way, text = unpack(ARGV, 3 * at - 2, 3 * at)
    if redis.call('HEXISTS', taken, tag) == 1 and redis.call('HEXISTS', records, tag) == 1 then
        if tonumber(way) then
            redis.call('HSET', records, tag, text)
            redis.call('ZADD', times, way, tag)
        else
            redis.call(way, KEYS[5 + at], text)
            forget(tag)
            count = count + 1
        end
    end
    redis.call('HDEL', taken, tag)
end
return count
"""

#: Removes the mark of a session without messages.
REMOVE = (
    f"{_PRELUDE} if redis.call('EXISTS', taken) == 0 then redis.call('ZREM', marks, ARGV[1]) end"
)

#: Lets the sessions of limits expire whose names contain a text. Its only key is their sorted set.
END_PERMITS = """
for _, name in ipairs(redis.call('ZRANGE', KEYS[1], 0, -1)) do
    if string.find(name, ARGV[1], 1, true) then redis.call('ZADD', KEYS[1], 0, name) end
end
"""
