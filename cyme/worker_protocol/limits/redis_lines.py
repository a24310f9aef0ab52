"""A session on Redis or Valkey that parks tasks and calls them back to their queues.

Each value has its own line for each priority. A sorted set, the *turns*, has the lines of one queue
and priority by the moment at which each is checked next. A line that was served goes to the end,
and a line that waits for a rate goes to the moment at which it has room. No step reads all lines.

A called message goes to the head of its queue. Its delivery tag names the call. The servers of a
line are the subscribers of a channel.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Sequence
from contextlib import suppress
from typing import Any

from kombu.utils.json import dumps
from redis import ResponseError

from cyme.worker_protocol.limits.definitions import SHARED, Limit, Line, digest, servers_of
from cyme.worker_protocol.limits.redis import WRITING, keys_of_terms, list_of, record_of
from cyme.worker_protocol.limits.redis_repair import RepairingSession, new_tag
from cyme.worker_protocol.limits.session import UNDER_WAY_S_MAX, Call, Outcome, Waiter

#: One script checks at most this many lines, and one survey reads about as many of the list.
LINES_MAX = 100
#: A line whose value has too many running tasks is checked this often, in milliseconds.
CHECK_MS = 250
#: Each further script of a call gets the keys of so many more lines than it may call tasks.
SPARE_LINES = (5, LINES_MAX)
#: TCP gives up on a request before this many seconds have passed.
DELAY_S_MAX = 1200
#: One script gives back this many tasks, or fewer that have so many bytes.
GIVEN_BACK_MAX = 1000
GIVEN_BACK_BYTES_MAX = 4 * 1024 * 1024

_CALLED = "cyme-call"

#: Kombu's record of the unacknowledged message goes in the same step, so no kill doubles the task.
#: A channel that closes puts its messages back, and removes their records. On an open channel, a
#: missing record proves nothing, because the copies of a message in several queues share one. The
#: end of a session of the reliable fetch also puts messages back, and a worker that was cut off
#: learns of that only later.
#:
#: A worker repeats this script if it gets no answer. The first try has then stored the message if
#: only the session still lists its tag. That try may also arrive later, and finds ``repeated``.
_STORE = f"""{WRITING}
local line, list, turns, records, times, closed, taken, repeated = unpack(KEYS, 3)
local entry, turn, message, tag, is_first = ARGV[1], ARGV[2], ARGV[3], ARGV[4], ARGV[6] == 'first'
local is_repeat = repeated and ARGV[7] == 'repeat'

local function has_moved()
    if tag == '' or redis.call('HEXISTS', records, tag) == 1 then return false end
    if ARGV[5] == 'closed' or closed and redis.call('EXISTS', closed, repeated) > 0 then
        return true
    end
    local is_listed = is_repeat and redis.call('HEXISTS', taken, tag) == 1
    return is_listed and not redis.call('ZSCORE', times, tag)
end

if not has_moved() then
    redis.call('SADD', list, entry)
    if is_first then redis.call('ZADD', turns, 0, turn)
    else redis.call('ZADD', turns, 'NX', time[1] * 1000000 + time[2], turn) end
    redis.call(is_first and 'RPUSH' or 'LPUSH', line, message)
    if tag ~= '' then
        redis.call('HDEL', records, tag)
        redis.call('ZREM', times, tag)
    end
end
if is_repeat then redis.call('SET', repeated, '', 'EX', {DELAY_S_MAX}) end
"""

#: The turns are in microseconds. The names in ``each`` lack the key at their end.
#: The script stops at a line whose keys it lacks. If it has called no task by then, it also returns
#: the first ``ARGV[2]`` turns that are due.
_CALL = f"""{WRITING}
local list, calls, numbers = KEYS[3], KEYS[4], KEYS[5]
local task = cjson.decode(ARGV[1])
local moment, called, checked = time[1] * 1000000 + time[2], 0, 0
local is_declared, lacks_keys, next_turns = {{}}, false, {{}}
for _, key in ipairs(KEYS) do is_declared[key] = true end

local function under_way(name) return redis.call('ZCOUNT', name, now, '+inf') end

local function count_call(name, id)
    redis.call('ZREMRANGEBYSCORE', name, '-inf', now - 1)
    redis.call('ZADD', name, now + {UNDER_WAY_S_MAX * 1000:.0f}, id)
    redis.call('PEXPIRE', name, {UNDER_WAY_S_MAX * 1000:.0f})
end

-- Returns nothing if one more task of the value can start, or else when to look again.
local function blocked_until(key)
    if task.paused[key] then return moment + {CHECK_MS * 1000} end
    if not task.each then return end
    local counter, at_once, window, starts, period = unpack(task.each)
    local wanted = under_way(calls .. key) + 1
    counter, window = counter .. key, window .. key
    if free(wanted, {{counter}}, {{at_once}}, window, starts, period) == wanted then return end
    local oldest = starts > 0 and redis.call('ZRANGE', window, -starts, -starts, 'WITHSCORES')[2]
    if oldest and oldest + period >= now then return (oldest + period + 1) * 1000 end
    return moment + {CHECK_MS * 1000}
end

local function with_call(message, key)
    local id = task.id .. '.' .. called
    count_call(calls, id)
    if task.each then count_call(calls .. key, id) else key = '' end
    local _, at = string.find(message, '^.*"delivery_tag": "')
    if not at then return message end
    local call_tag = '{_CALLED}:' .. key .. ':' .. id .. ':'
    return string.sub(message, 1, at) .. call_tag .. string.sub(message, at + 1)
end

local function serve(turns, queue, most)
    local messages = {{}}
    while called < most and checked < {LINES_MAX} and not lacks_keys do
        local turn = redis.call('ZRANGEBYSCORE', turns, '-inf', moment + called, 'LIMIT', 0, 1)[1]
        if not turn then break end
        local label, name = string.match(turn, '(%S+) (.*)')
        local key, line = string.match(label, '[^~]+'), task.prefix .. name
        lacks_keys = not is_declared[line]
        if lacks_keys then break end
        local due = blocked_until(key)
        local message = not due and redis.call('LINDEX', line, -1)
        if message then
            called = called + 1
            table.insert(messages, with_call(message, key))
            redis.call('RPOP', line)
        else
            checked = checked + 1
        end
        if redis.call('EXISTS', line) == 1 then
            redis.call('ZADD', turns, due or moment + called, turn)
        else
            redis.call('ZREM', turns, turn)
            redis.call('SREM', list, label .. ' ' .. task.queue)
        end
    end
    for at = #messages, 1, -1 do redis.call('RPUSH', queue, messages[at]) end
    if lacks_keys and called == 0 then
        local count = ARGV[2] - #next_turns
        local due = redis.call('ZRANGEBYSCORE', turns, '-inf', moment, 'LIMIT', 0, count)
        for _, turn in ipairs(due) do table.insert(next_turns, turn) end
    end
end

-- Under other numbers, any line may have room.
local is_changed = redis.call('GET', numbers) ~= task.numbers
redis.call('SET', numbers, task.numbers, 'EX', 3600)
local pending = under_way(calls)
local room = free(pending + task.most + 1, unpack(cjson.decode(task.over_all))) - pending
local has_lines, is_unread = false, false
for _, rank in ipairs(task.ranks) do
    local turns, queue, ended = unpack(rank)
    if redis.call('EXISTS', turns) == 1 then
        if is_changed then redis.call('ZUNIONSTORE', turns, 1, turns, 'WEIGHTS', 0) end
        for _, turn in ipairs(ended) do
            local due = redis.call('ZSCORE', turns, turn)
            if due and tonumber(due) > moment then redis.call('ZADD', turns, moment, turn) end
        end
        -- A second call would overtake a first that no worker has read yet.
        local head = redis.call('LINDEX', queue, -1)
        if head and string.find(head, '"delivery_tag": "{_CALLED}:', 1, true) then is_unread = true
        else serve(turns, queue, math.min(room, task.most)) end
        has_lines = has_lines or redis.call('EXISTS', turns) == 1
    end
end
if lacks_keys then return {{called, 'MORE', next_turns}} end
if not has_lines and pending + called == 0 then return {{0, 'EMPTY'}} end
if called >= room then return {{called, 'FULL'}} end
if not has_lines then return {{called, 'EMPTY'}} end
local has_more = is_unread or called >= task.most or checked >= {LINES_MAX}
return {{called, has_more and 'MORE' or 'BLOCKED'}}
"""

#: The newest task goes first, so the oldest ends up at the head of the queue.
_GIVE_BACK = f"""{WRITING}
local line, list, turns, queue = unpack(KEYS, 3)
local moved, bytes = 0, 0
while moved < {GIVEN_BACK_MAX} and bytes < {GIVEN_BACK_BYTES_MAX} do
    local message = redis.call('LINDEX', line, 0)
    if not message then
        redis.call('SREM', list, ARGV[1])
        redis.call('ZREM', turns, ARGV[2])
        break
    end
    redis.call('RPUSH', queue, message)
    redis.call('LPOP', line)
    moved, bytes = moved + 1, bytes + #message
end
return moved
"""

_PURGE = f"""{WRITING}
local line, list, turns = unpack(KEYS, 3)
local length = redis.call('LLEN', line)
redis.call('DEL', line)
redis.call('SREM', list, ARGV[1])
redis.call('ZREM', turns, ARGV[2])
return length
"""

_SUBSCRIBERS = "return redis.call('PUBSUB', 'NUMSUB', ARGV[1])[2]"

_END_CALL = "for at = 3, #KEYS do redis.call('ZREM', KEYS[at], ARGV[1]) end"

_TRY = "redis.call('SADD', KEYS[3], '') redis.call('DEL', KEYS[3])"


class RedisLines(RepairingSession):
    """The ``Session`` port."""

    def __init__(self, connection: Any) -> None:
        super().__init__(connection)
        self._channel = connection.default_channel
        self._cursors: dict[str, int] = {}
        self._served: set[tuple[str, str]] = set()

    def store(self, waiters: Sequence[Waiter]) -> list[bool]:
        for waiter in waiters:
            attempt = "repeat" if hasattr(waiter.message, "cyme_is_parking") else ""
            line = self._line_of(waiter)
            (delivery, records) = record_of(waiter.message)
            raw = waiter.message._raw  # noqa: SLF001 - as Kombu keeps what is not acknowledged
            # With the same tag, this worker's acknowledgement could remove the next one's record.
            copy = {**raw, "properties": {**raw["properties"], "delivery_tag": new_tag(line)}}
            copy["headers"] = waiter.message.headers
            keys = [line.name, list_of(line.limit), self._turns_of(line), *records]
            keys += _delivery_keys_of(waiter.message) if records else ()
            position = "first" if waiter.is_first else ""
            arguments = (line.entry, _turn_of(line), dumps(copy), *delivery, position, attempt)
            self._run(_STORE, keys, *arguments)
        return [True] * len(waiters)

    def survey(self, limit: Limit, queues: Collection[str]) -> list[str]:
        self.repair(limit, queues)
        if not self._client.exists(self._prefix + list_of(limit.name)):
            return []
        others = {line.queue for line in self._adopt(limit)}.difference(queues)
        own = [
            queue
            for queue in queues
            if self._client.exists(
                *(self._prefix + self._turns_of(line) for line in self._ranks(limit, queue, SHARED))
            )
        ]
        return [*own, *others]

    def must_yield(self, waiter: Waiter, *, is_full: bool) -> bool:
        return is_full or bool(self._client.exists(self._prefix + self._line_of(waiter).name))

    def call(
        self, limit: Limit, queue: str, most: int, ended: Collection[str]
    ) -> tuple[int, Outcome]:
        task = self._task(limit, queue, most, ended)
        ranks = self._ranks(limit, queue, SHARED)
        keys = [list_of(limit.name), limit.calls(), f"{limit.name}.numbers.{digest(queue)}"]
        keys += keys_of_terms(limit.over_all, SHARED)
        keys += (key for line in ranks for key in (self._turns_of(line), self._queue_of(line)))
        lines = [] if limit.per else ranks
        for spare in (*SPARE_LINES, 0):
            of_lines = [key for line in lines for key in _keys_of(limit, line)]
            called, outcome, *due = self._run(_CALL, [*keys, *of_lines], task, most + spare)
            if called or not due:
                break
            lines = [Line(limit.name, queue, turn.decode().partition(" ")[0]) for turn in due[0]]
        return called, Outcome[outcome.decode()]

    def _task(self, limit: Limit, queue: str, most: int, ended: Collection[str]) -> str:
        """Return the first argument of the script that calls."""
        prefix = self._prefix
        each = limit.for_each
        task: dict[str, object] = {
            "id": self._new_id(),
            "prefix": prefix,
            "queue": queue,
            "most": most,
            "numbers": _numbers_of(limit),
            "paused": dict.fromkeys(limit.held_keys, True),
            "over_all": self._terms(limit.over_all, SHARED),
            "ranks": [
                [
                    prefix + self._turns_of(line),
                    prefix + self._queue_of(line),
                    [_turn_of(Line.ranked(limit, queue, key, line.rank)) for key in ended if each],
                ]
                for line in self._ranks(limit, queue, SHARED)
            ],
        }
        if each is not None:
            at_once = each.at_once or -1
            starts = each.starts or -1
            counter = f"{prefix}{each.in_use}."
            window = prefix + each.window("")
            task["each"] = [counter, at_once, window, starts, round(each.period_s * 1000)]
        return json.dumps(task)

    def has_copy(self, message: Any, queue: str) -> bool:  # noqa: ARG002 - a move is one step
        return False

    @staticmethod
    def lacks_deliveries(_message: Any) -> bool:
        return False  # Redis counts none

    @staticmethod
    def restore(message: Any) -> Call | None:
        tag = str(message.properties.get("delivery_tag"))  # the delivery may have its own
        return Call(*tag.split(":")[1:3]) if tag.startswith(f"{_CALLED}:") else None

    def end_call(self, limit: Limit, call: Call) -> None:
        self._run(_END_CALL, (limit.calls(), limit.calls(call.key)), call.id)

    def serve(self, served: Collection[tuple[str, str]]) -> None:
        for each in self._served.symmetric_difference(served):
            change = self._subscription.subscribe
            if each in self._served:
                change = self._subscription.unsubscribe
            change(self._servers_of(*each))
            self._subscription.parse_response()
        self._served = set(served)

    def is_served(self, line: Line) -> bool:
        name = self._servers_of(line.limit, line.queue)
        return self._shows_subscribers and self._run(_SUBSCRIBERS, (), name) > 0

    def give_back(self, line: Line, queue: Any) -> int:  # noqa: ARG002 - a list has no bound
        keys = (line.name, list_of(line.limit), self._turns_of(line), self._queue_of(line))
        return int(self._run(_GIVE_BACK, keys, line.entry, _turn_of(line)))

    def purge(self, line: Line) -> int:
        keys = (line.name, list_of(line.limit), self._turns_of(line))
        return int(self._run(_PURGE, keys, line.entry, _turn_of(line)))

    def _servers_of(self, limit: str, queue: str) -> str:
        """Return a channel. All databases of a server share their channels."""
        database = self._channel.pool.connection_kwargs.get("db", 0)
        return f"{self._prefix}{servers_of(limit, queue)}.{database}"

    def try_permissions(self, limit: Limit) -> None:
        self._run(_TRY, (f"{limit.name}.check",))

    def _adopt(self, limit: Limit) -> list[Line]:
        """Return the next part of all lines. Those that workers of Cyme 0.2 filled get a turn."""
        name = self._prefix + list_of(limit.name)
        cursor = self._cursors.get(limit.name, 0)
        self._cursors[limit.name], entries = self._client.sscan(name, cursor, count=LINES_MAX)
        turns: dict[str, dict[str, int]] = {}
        adopted = [Line.of(limit, entry) for entry in entries]
        for line in adopted:
            turns.setdefault(self._turns_of(line), {})[_turn_of(line)] = 0
        for name, lines in turns.items():
            with suppress(ResponseError):  # Redis is full
                self._client.zadd(self._prefix + name, lines, nx=True)
        return adopted

    def _line_of(self, waiter: Waiter) -> Line:
        priority = self._channel._get_message_priority(waiter.message._raw)  # noqa: SLF001 - as Kombu files it
        rank = self._channel.priority(priority)
        return Line.ranked(waiter.limit, waiter.queue.name, waiter.key, rank)

    def _ranks(self, limit: Limit, queue: str, key: str) -> list[Line]:
        return [Line.ranked(limit, queue, key, step) for step in self._channel.priority_steps]

    def _queue_of(self, line: Line) -> str:
        return str(self._channel._q_for_pri(line.queue, line.rank))  # noqa: SLF001 - its list

    def _turns_of(self, line: Line) -> str:
        return f"{line.limit}.turns.{digest(line.queue)}.{self._channel.priority(line.rank)}"


def _numbers_of(limit: Limit) -> str:
    """Return a text that changes with a limit. Without a paused value, all releases agree on it."""
    return json.dumps(limit if limit.paused_for else limit[:-1])


def _delivery_keys_of(message: Any) -> tuple[str, ...]:
    """Return the last keys of ``_STORE``, if a message has a session (``sessions.scripts``)."""
    session_id, _, number = message.delivery_tag.rpartition(":")
    taken = f"{message.channel.unacked_key}.cyme.{session_id}"
    return (f"{taken}.closed", taken, f"{taken}.repeated.{number}") if session_id else ()


def _keys_of(limit: Limit, line: Line) -> list[str]:
    """Return the keys that a script needs to serve a line."""
    each = limit.for_each
    if each is None:
        return [line.name]
    return [line.name, limit.calls(line.key), f"{each.in_use}.{line.key}", each.window(line.key)]


def _turn_of(line: Line) -> str:
    """Return a line as the turns have it. A script cannot compute its name."""
    return f"{line.label} {line.name}"
