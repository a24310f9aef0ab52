"""The permits and the lines of a session on Redis or Valkey.

Each step is one script, and so atomic. A session subscribes to a channel of its name, so a script
can see whether its connection is open. ``cyme.limit.sessions`` has the moment at which each session
ends, by the clock of Redis. A counter is a set of permits, the log of starts a sorted set, and a
line a list like Kombu's queues. A script gets every key that it touches in ``KEYS``, also if an
argument names it too.

A host may refuse to count subscribers, or count none. A new session tries that on itself. If it
fails, the session takes all others for connected, so a dead worker's permits last until their time.

``redis_lines`` has the rest of a session.
"""

from __future__ import annotations

import json
import time
from collections.abc import Container, Mapping, Sequence
from itertools import count
from typing import Any, NamedTuple
from uuid import uuid4

from redis import Redis, ResponseError

from cyme.worker_protocol.limits.definitions import Limit, Line
from cyme.worker_protocol.limits.session import SESSION_TIMEOUT_S
from cyme.worker_protocol.sessions.identity import Identity

#: A session outlasts its connection this long, so a living worker can open the next one in time.
RECONNECT_MS = 750
#: The ended sessions are cleared at most this often.
CLEAR_MS = 200
#: The subscription sends a ping this often, or a proxy would close it as idle. In seconds.
PING_PERIOD_S = 2.0
#: A session that has no permit and takes no step is renewed only this often, in seconds.
IDLE_RENEWAL_PERIOD_S = 15.0

SESSIONS = "cyme.limit.sessions"

#: ``KEYS`` begin with the list of sessions and the name of the caller's.
_PRELUDE = """
local sessions, session = KEYS[1], KEYS[2]
local time = redis.call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)

local function is_connected(name) return redis.call('PUBSUB', 'NUMSUB', name)[2] > 0 end

local function release(name, permit, counters)
    for _, counter in ipairs(cjson.decode(counters)) do redis.call('SREM', counter, permit) end
    redis.call('HDEL', name .. '.permits', permit)
end

local function put_back(name, tag)
    local taken = redis.call('HGET', name .. '.taken', tag)
    if not taken then return end
    local line, list, entry, message = unpack(cjson.decode(taken))
    redis.call('HDEL', name .. '.taken', tag)
    redis.call('RPUSH', line, message)
    redis.call('SADD', list, entry)
end

local function free(wanted, counters, maxima, window, starts, period)
    for at, counter in ipairs(counters) do
        if maxima[at] >= 0 then
            wanted = math.min(wanted, maxima[at] - redis.call('SCARD', counter))
        end
    end
    if starts >= 0 then
        wanted = math.min(wanted, starts - redis.call('ZCOUNT', window, now - period, '+inf'))
    end
    return math.max(0, wanted)
end
"""

#: Follows the prelude if Redis does not show subscriptions.
_WITHOUT_SUBSCRIBERS = "local function is_connected(name) return true end\n"

#: A full Redis allows a script all writes after a removal. So workers can still empty it.
WRITING = "redis.call('ZREM', sessions, '')\n"

_CHECK = """
if not redis.call('ZSCORE', sessions, session) or not is_connected(session) then
    return redis.error_reply('the session has ended')
end
"""

_BEGIN = f"{WRITING}redis.call('ZADD', sessions, now + {SESSION_TIMEOUT_S * 1000}, session)"

#: Returns the sessions that have ended.
_KEEP_ALIVE = f"""{_CHECK}{_BEGIN}
if not redis.call('SET', KEYS[3], '', 'NX', 'PX', {CLEAR_MS}) then return {{}} end
local all, ended = redis.call('ZRANGE', sessions, 0, -1, 'WITHSCORES'), {{}}
for at = 1, #all, 2 do
    local name, ends = all[at], tonumber(all[at + 1])
    if ends < now then
        table.insert(ended, name)
    elseif name ~= session and ends > now + {RECONNECT_MS} and not is_connected(name) then
        redis.call('ZADD', sessions, now + {RECONNECT_MS}, name)
    end
end
return ended
"""

#: ``ARGV``: a session, and its permits and tags as the caller has read them. The session may have
#: gone on since then. It stays listed until nothing is left of it.
_CLEAR = """
local name = ARGV[1]
if tonumber(redis.call('ZSCORE', sessions, name) or 0) >= now then return end
for permit, counters in pairs(cjson.decode(ARGV[2])) do release(name, permit, counters) end
for _, tag in ipairs(cjson.decode(ARGV[3])) do put_back(name, tag) end
if redis.call('EXISTS', KEYS[3], KEYS[4]) == 0 then redis.call('ZREM', sessions, name) end
"""

_FREE = "return free(tonumber(ARGV[1]), unpack(cjson.decode(ARGV[2])))"

_ACQUIRE = f"""{_CHECK}{WRITING}
local permit, must_ask = ARGV[1], ARGV[3] == 'ask'
local counters, maxima, window, starts, period = unpack(cjson.decode(ARGV[2]))
if ARGV[4] then release(session, ARGV[4], ARGV[5]) end
if must_ask and free(1, counters, maxima, window, starts, period) == 0 then return 0 end
redis.call('HSET', session .. '.permits', permit, cjson.encode(counters))
for _, counter in ipairs(counters) do redis.call('SADD', counter, permit) end
if must_ask and starts >= 0 then
    redis.call('ZREMRANGEBYSCORE', window, '-inf', now - period - 1)
    redis.call('ZADD', window, now, permit)
    redis.call('PEXPIRE', window, period + 1000)
end
return 1
"""

_RELEASE = "release(session, ARGV[1], ARGV[2])"


class _Permit(NamedTuple):
    id: str
    key: str
    counters: tuple[str, ...]


class RedisSession:
    """A permit is a member of the sets of its counters."""

    def __init__(self, connection: Any) -> None:
        channel = connection.default_channel
        self._prefix = getattr(channel, "global_keyprefix", "") or ""
        # Kombu's own client adds the prefix to some commands only.
        self._client: Any = Redis(connection_pool=channel.pool)
        self._scripts: dict[str, Any] = {}
        self._id = uuid4().hex
        self._numbers = count()
        # Whoever returns the tasks of a dead worker finds its session by that key, and ends it.
        self._name = f"cyme.limit.session.{Identity.of_this_process().key}.{self._id}"
        self._subscription = self._client.pubsub()
        self._subscription.subscribe(self._prefix + self._name)
        self._subscription.parse_response()
        self._pinged_at = self._renewed_at = time.monotonic()
        self._is_used = True  # since the last renewal
        self._permits: set[_Permit] = set()
        self._prelude = _PRELUDE
        self._shows_subscribers = self._sees_itself()
        if not self._shows_subscribers:
            self._prelude += _WITHOUT_SUBSCRIBERS
        self._run(_BEGIN)

    def _sees_itself(self) -> bool:
        try:
            return bool(self._run("return is_connected(session)"))
        except ResponseError as exc:
            if str(exc).startswith("BUSY"):
                raise
            return False

    def acquire(self, limit: Limit, key: str, spare: _Permit | None = None) -> _Permit | None:
        if spare and limit.starts is None and limit.counters(spare.key) == limit.counters(key):
            return spare
        permit = self._new_permit(limit, key)
        return permit if self._add(permit, limit, "ask", spare) else None

    def register(self, limit: Limit, key: str) -> _Permit:
        permit = self._new_permit(limit, key)
        self._add(permit, limit, "")
        return permit

    def release(self, permit: _Permit) -> None:
        self._run(_RELEASE, (f"{self._name}.permits", *permit.counters), *self._give_up(permit))

    def free(self, limit: Limit, key: str, wanted: int) -> int:
        return int(self._run(_FREE, keys_of_terms(limit, key), wanted, self._terms(limit, key)))

    def lines(self, limit: Limit, queues: Container[str] | None) -> Mapping[Line, int]:
        entries = self._client.smembers(self._prefix + list_of(limit.name))
        lines = [Line.of(limit, entry) for entry in entries]
        lines = [line for line in lines if queues is None or line.queue in queues]
        with self._client.pipeline(transaction=False) as pipeline:
            for line in lines:
                pipeline.llen(self._prefix + line.name)
            return dict(zip(lines, pipeline.execute()))  # noqa: B905 - Python 3.8

    def keep(self, line: Line) -> bool:  # noqa: ARG002 - a list is there when it is needed
        return True

    def running(self, limit: Limit) -> int:
        return int(self._client.scard(self._prefix + limit.in_use))

    def keep_alive(self) -> None:
        now = time.monotonic()
        # This needs no command, and raises if the broker has closed the connection.
        self._subscription.connection.can_read(0)
        if self._permits or self._is_used or now - self._renewed_at > IDLE_RENEWAL_PERIOD_S:
            for name in self._run(_KEEP_ALIVE, (f"{SESSIONS}.cleared",)):
                self._clear(self._unprefixed(name.decode()))
            self._renewed_at = now
            self._is_used = False
        if now - self._pinged_at > PING_PERIOD_S:
            self._pinged_at = now
            self._subscription.ping()
            self._subscription.parse_response()

    def _new_permit(self, limit: Limit, key: str) -> _Permit:
        return _Permit(self._new_id(), key, tuple(each.name for each in limit.counters(key)))

    def _add(self, permit: _Permit, limit: Limit, mode: str, spare: _Permit | None = None) -> bool:
        keys = [f"{self._name}.permits", *keys_of_terms(limit, permit.key)]
        arguments = [permit.id, self._terms(limit, permit.key), mode]
        if spare:
            keys += spare.counters
            arguments += self._give_up(spare)
        is_granted = bool(self._run(_ACQUIRE, keys, *arguments))
        if is_granted:
            self._permits.add(permit)
        return is_granted

    def _give_up(self, permit: _Permit) -> tuple[str, str]:
        """Forget a permit, and return the arguments of the scripts' function ``release``."""
        self._permits.discard(permit)
        return permit.id, json.dumps([self._prefix + each for each in permit.counters])

    def _clear(self, session: str) -> None:
        """Release the permits of a session that has ended.

        Redis may still have the tasks that a session of Cyme 0.2 took. They return to their line.
        """
        keys = [f"{session}.permits", f"{session}.taken"]
        permits, taken = map(self._read_hash, keys)
        named = {key for each in permits.values() for key in json.loads(each)}
        named.update(key for each in taken.values() for key in json.loads(each)[:2])
        keys += map(self._unprefixed, named)
        self._run(_CLEAR, keys, self._prefix + session, json.dumps(permits), json.dumps([*taken]))

    def _read_hash(self, key: str) -> dict[str, str]:
        fields = self._client.hgetall(self._prefix + key)
        return {field.decode(): value.decode() for field, value in fields.items()}

    def _unprefixed(self, key: str) -> str:
        return key[len(self._prefix) :]

    def _new_id(self) -> str:
        return f"{self._id}.{next(self._numbers)}"

    def _terms(self, limit: Limit, key: str) -> str:
        """Return the arguments of the scripts' function ``free``; -1 stands for no maximum."""
        counters = limit.counters(key)
        return json.dumps(
            [
                [self._prefix + each.name for each in counters],
                [-1 if each.most is None else each.most for each in counters],
                self._prefix + limit.window(key),
                -1 if limit.starts is None else limit.starts,
                round(limit.period_s * 1000),
            ]
        )

    def _run(self, script: str, keys: Sequence[str] = (), *arguments: object) -> Any:
        self._is_used = True
        if script not in self._scripts:
            self._scripts[script] = self._client.register_script(self._prelude + script)
        prefixed = [self._prefix + key for key in (SESSIONS, self._name, *keys)]
        return self._scripts[script](prefixed, arguments)


def keys_of_terms(limit: Limit, key: str) -> list[str]:
    """Return the keys that the scripts' function ``free`` reads."""
    return [*(each.name for each in limit.counters(key)), limit.window(key)]


def record_of(message: Any) -> tuple[tuple[str, str], tuple[str, ...]]:
    """Return a message's tag and its channel's state, and the keys of Kombu's record of it."""
    channel = message.channel
    if not getattr(channel, "ack_emulation", False):
        return ("", ""), ()
    message.cyme_is_parking = True  # so the reliable fetch takes a missing record for no loss
    state = "closed" if channel.closed else "open"
    return (message.delivery_tag, state), (channel.unacked_key, channel.unacked_index_key)


def list_of(limit: str) -> str:
    return f"{limit}.lines"
