"""The Lua scripts of a session. Each is one atomic step.

``KEYS`` of every script begin with these, of which the first two are Kombu's:

===========  =======================================================================================
``records``  a hash of ``[message, exchange, routing key]`` by delivery tag
``times``    a sorted set of the tags, by the time from which the visibility timeout counts
``marks``    a sorted set of all sessions, by their expiry in milliseconds of Redis's clock
``taken``    a hash of the session's tags: ``reserved`` or ``started``, a space, and their list
``closed``   exists if the session is closed
``turn``     the number of the last turn that has ended
``inboxes``  a set of the lists on which the session has waited, each with an *inbox* of its own
===========  =======================================================================================

A record names the default exchange and the queue that the message came from. So Kombu too returns
the message to that queue alone.
"""

#: A mark expires this many seconds after its last renewal.
MARK_S = 60
#: A mark with fewer seconds left than this has missed a renewal.
OVERDUE_S = 45

#: A closed session refuses a delayed request for this many seconds.
_CLOSED_S = 24 * 3600

#: The end of a turn outlasts its requests, and the set of inboxes any outage, in seconds.
_TURN_S = 60
_INBOXES_S = 7 * 24 * 3600
#: No session reaches this turn, so its end is the end of all.
LAST_TURN = 2**50

#: A script gets at most this many lists or tags. Lua passes about 8,000 values to a function.
ARGUMENTS_MAX = 1000
#: A take or a read ends with the message that brings it to this many bytes.
BYTES_MAX = 256 * 1024

#: ``CLAIM`` has left its message to the next worker.
PASSED_ON = -1

CLOSED_ERROR = "CLOSED this worker was out of reach for so long that its tasks were returned"

_PRELUDE = """
local records, times, marks, taken, closed, turn, inboxes = unpack(KEYS, 1, 7)
local further = {unpack(KEYS, 8)}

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

#: The first arguments of a request: its turn, whether a message ends that, and the records' time.
_REQUEST = f"""{_PRELUDE}
local own_turn, ends_turn, time = tonumber(ARGV[1]), ARGV[2] == '1', ARGV[3]

local function closed_and_late()
    local found = redis.call('MGET', closed, turn)
    return found[1], found[2] and own_turn <= tonumber(found[2])
end

local function end_turn() redis.call('SET', turn, ARGV[1], 'EX', {_TURN_S}) end
"""

#: Runs each command that a later step needs. A refusal in the middle of one would lose a message.
CHECK = f"""{_WRITING}
now_ms()
redis.call('EXISTS', closed)
redis.call('MGET', closed)
redis.call('SET', closed, '', 'XX')
redis.call('SMEMBERS', inboxes)
redis.call('RPUSH', turn, '')
redis.call('RPOP', turn)
record('check', 0, '', '""', '""')
redis.call('HKEYS', taken)
forget('check')
"""

#: Reads a key as ``TAKE`` reads a list, so that Redis tracks it.
READ_KEY = "return redis.call('EXISTS', KEYS[1])"

#: Takes messages of one rank from the further keys, which are sorted by rank. Further arguments:
#: the prefix of tags, the first number of a tag, how many to take, and the rank and the queue (in
#: JSON) of each list. Returns each message with its list's place, and the places of empty lists;
#: nothing if the turn is over. Redis tracks a list from the last ``EXISTS`` until it changes.
TAKE = f"""{_REQUEST}
local prefix, number, most = ARGV[4], tonumber(ARGV[5]), tonumber(ARGV[6])
local function rank(place) return ARGV[5 + 2 * place] end
local function queue(place) return ARGV[6 + 2 * place] end

local found, empty, changed, bytes = {{}}, {{}}, {{}}, 0
if redis.call('EXISTS', closed, unpack(further)) == 0 then
    for place = 1, #further do empty[place] = place end
    return {{found, empty}}
end
local is_closed, is_late = closed_and_late()
if is_closed then return redis.error_reply('{CLOSED_ERROR}') end
if is_late then return end

local function take_in_rotation(places)
    for _, place in ipairs(places) do
        local message = redis.call('RPOP', further[place])
        if message then
            local tag = prefix .. string.format('%d', number + #found)
            record(tag, time, further[place], queue(place), message)
            table.insert(found, {{place, message}})
            changed[place], bytes = true, bytes + #message
            if #found == most or bytes >= {BYTES_MAX} then return end
            table.insert(places, place)
        elseif not changed[place] then
            table.insert(empty, place)
        end
    end
end

local places = {{}}
for place = 1, #further do
    table.insert(places, place)
    if rank(place + 1) ~= rank(place) then
        take_in_rotation(places)
        if #found > 0 then break end
        places = {{}}
    end
end
for place in pairs(changed) do
    if redis.call('EXISTS', further[place]) == 0 then table.insert(empty, place) end
end
if ends_turn then end_turn() end
return {{found, empty}}
"""

#: Records the message that a wait has just moved into its inbox. The further keys are the list and
#: the inbox, and the further arguments the tag and the queue in JSON. Returns whether the list has
#: more messages, or ``PASSED_ON``; nothing if the inbox is empty.
CLAIM = f"""{_REQUEST}
local list, inbox = unpack(further)
local message = redis.call('RPOP', inbox)
if not message then return end
local is_closed, is_late = closed_and_late()
if is_closed or is_late then
    redis.call('RPUSH', list, message)
    return is_closed and redis.error_reply('{CLOSED_ERROR}') or {PASSED_ON}
end
record(ARGV[4], time, list, ARGV[5], message)
if ends_turn then end_turn() end
return redis.call('EXISTS', list)
"""

END_TURN = f"{_WRITING} redis.call('SET', turn, ARGV[1], 'EX', {_TURN_S})"

#: Notes that the session waits on a list, so that the session's end finds that inbox.
NOTE_INBOX = f"""{_WRITING}
redis.call('SADD', inboxes, ARGV[1])
redis.call('EXPIRE', inboxes, {_INBOXES_S})
"""

#: Returns the messages that were never claimed. The further keys are pairs of a list and its inbox.
#: The session keeps its inboxes, because a wait may still fill one. The next call finds that.
EMPTY_INBOXES = f"""{_PRELUDE}
local count = 0
for at = 1, #further, 2 do
    local message = redis.call('RPOP', further[at + 1])
    if message then
        redis.call('RPUSH', further[at], message)
        count = count + 1
    end
end
return count
"""

#: Returns 1 if a plain worker has a recent record with one of some routing keys, and then notes the
#: caller in the further key. Its tags have no colon. The arguments are the time, the caller's node
#: name, the seconds to keep that, and the routing keys.
PROBE = f"""{_PRELUDE}
local now = tonumber(ARGV[1])
for _, tag in ipairs(redis.call('ZREVRANGEBYSCORE', times, now + 30, now - 30, 'LIMIT', 0, 5)) do
    if not string.find(tag, ':') and redis.call('HSTRLEN', records, tag) < {BYTES_MAX} then
        local route = string.match(redis.call('HGET', records, tag) or '', '"([^"]*)"]$', -300)
        for at = 4, #ARGV do
            if ARGV[at] == route then
                redis.call('SET', further[1], ARGV[2], 'EX', ARGV[3])
                return 1
            end
        end
    end
end
return 0
"""

#: Records a message that ``BRPOP`` has taken.
RECORD = f"{_WRITING} record(unpack(ARGV))"

#: Records a message whose record Redis has lost, unless the session is closed.
RECORD_AGAIN = f"""{_WRITING}
if redis.call('EXISTS', closed) == 1 then return 0 end
record(unpack(ARGV))
return 1
"""

#: Returns the tags that lack a record in an open session. Each comes with 1 if only the session
#: still lists it, which is how Kombu and a limit leave a message that they have moved.
UNRECORDED = f"""{_PRELUDE}
local found = {{}}
if redis.call('EXISTS', closed) == 1 then return found end
for _, tag in ipairs(ARGV) do
    if redis.call('HEXISTS', records, tag) == 0 then
        local has_time = redis.call('ZSCORE', times, tag)
        table.insert(found, {{tag, has_time and 0 or redis.call('HEXISTS', taken, tag)}})
    end
end
return found
"""

ACKNOWLEDGE = f"{_PRELUDE} forget(unpack(ARGV))"

#: Notes that a task starts, unless the session is closed.
START = f"""{_WRITING}
if redis.call('EXISTS', closed) == 1 then return 0 end
local entry = redis.call('HGET', taken, ARGV[1])
if entry then redis.call('HSET', taken, ARGV[1], (string.gsub(entry, '^%a+', 'started'))) end
return 1
"""

#: Renews the mark that is given, if any. Returns whether the session is closed, Redis's time, and
#: the overdue marks with their expiries. It always fails when a renewal would, so that such a time
#: counts as an outage.
SURVEY = f"""{_WRITING}
local now, is_closed = now_ms(), 0
if ARGV[1] then
    redis.call('ZADD', marks, now + {MARK_S * 1000}, ARGV[1])
    is_closed = redis.call('EXISTS', closed)
end
local last = now + {OVERDUE_S * 1000}
return {{is_closed, now, redis.call('ZRANGEBYSCORE', marks, '-inf', last, 'WITHSCORES')}}
"""

#: Sets the time of some records. The arguments are that time and the tags.
EXTEND = f"""{_WRITING}
local members = {{}}
for at = 2, #ARGV do
    table.insert(members, ARGV[1])
    table.insert(members, ARGV[at])
end
redis.call('ZADD', times, 'XX', unpack(members))
"""

#: Closes a session, and returns 1. If a mark is given, it must still be expired.
CLOSE = f"""{_WRITING}
if ARGV[1] and tonumber(redis.call('ZSCORE', marks, ARGV[1]) or 0) > now_ms() then return 0 end
redis.call('SET', closed, '', 'EX', {_CLOSED_S})
redis.pcall('EXPIRE', inboxes, {_CLOSED_S})
return 1
"""

#: Returns the entry and the record of each tag, or of the first tags if their records are large.
READ = f"""{_PRELUDE}
local found, bytes = {{}}, 0
for _, tag in ipairs(ARGV) do
    local text = redis.call('HGET', records, tag) or ''
    table.insert(found, {{redis.call('HGET', taken, tag) or '', text}})
    bytes = bytes + #text
    if bytes >= {BYTES_MAX} then break end
end
return found
"""

#: Returns messages, unless somebody else has. Each has its list among the further keys, and three
#: arguments: its tag, ``RPUSH``, ``LPUSH`` or a time, and its text. With a time, the text is a
#: record, which leaves the session and stays until its visibility timeout.
RETURN = f"""{_WRITING}
local count = 0
for at, list in ipairs(further) do
    local tag, way, text = unpack(ARGV, 3 * at - 2, 3 * at)
    if text ~= '' and redis.call('HEXISTS', records, tag) == 1 then
        if tonumber(way) then
            redis.call('HSET', records, 'delayed-' .. tag, text)
            redis.call('ZADD', times, way, 'delayed-' .. tag)
        else
            redis.call(way, list, text)
            count = count + 1
        end
    end
    forget(tag)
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
