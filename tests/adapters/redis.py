"""A Redis in memory, behind the real redis-py. It has no Lua, so a test stands in for a script."""

import json
import re
from collections import defaultdict, deque
from fnmatch import fnmatchcase
from hashlib import sha1
from io import BytesIO
from itertools import chain

import msgpack

from cyme.brokers.connection.redis_lists import OLDEST_SCRIPT, RANGE_SCRIPT, READ_SCRIPT
from cyme.models.records import Broker, BrokerOptions

REDIS = Broker("redis://127.0.0.1:1/0")
OK = "OK"


def redis_with(broker=REDIS, /, **transport_options):
    return Broker(broker.url, BrokerOptions(transport=repr(transport_options)))


def envelope(uuid, **headers):
    """Return the message of a task as Kombu stores it."""
    headers = {"id": uuid, "task": "mail", **headers}
    return json.dumps({"body": "[[], {}, {}]", "headers": headers, "properties": {}})


class Error(Exception):
    """An error reply."""


class Scores(dict):
    """A sorted set."""


class Redis:
    """The keys are texts, and the values texts, lists, sets, dicts or ``Scores``.

    Attributes:
        asked: Each command, as a tuple of texts.
        forbidden: The commands that the user may not run.
        replies: What a command answers in place of its usual reply, or a function of its arguments.
        scripts: A function of the keys and the arguments for each script.
        writes: How often clients have written to their sockets, each a round trip.
    """

    url = REDIS.url

    def __init__(self, clock):
        self.clock = clock
        self.databases = defaultdict(dict)
        self.keys = self.databases[0]
        self.info = {}
        self.asked = []
        self.forbidden = set()
        self.replies = {}
        self.scripts = {READ_SCRIPT: self._last_elements, OLDEST_SCRIPT: self._last_elements}
        self.scripts[RANGE_SCRIPT] = self._packed_range
        self.sockets = []
        self.connections = 0
        self.writes = 0
        self.database = self.keys  # of the command that runs

    def arguments_of(self, command):
        return [each[1:] for each in self.asked if each[0] == command]

    def connect(self, timeout_s):
        self.connections += 1
        self.sockets.append(_Socket(self, timeout_s))
        return self.sockets[-1]

    def touch(self, key):
        """Change a key and change it back, which only a ``WATCH`` notices."""
        for each in self.sockets:
            each.has_seen_change |= key in each.watched

    def _packed_range(self, keys, arguments):
        first, last = map(int, arguments)
        packed = msgpack.packb(_typed(self.database, keys[0], list)[first : last + 1 or None])
        return b"$%d\r\n%b\r\n" % (len(packed), packed)

    def _last_elements(self, keys, arguments):
        count, size_max = map(int, arguments)
        elements = _typed(self.database, keys[0], list)[-count:]
        return [each if len(each) <= size_max else "" for each in elements]


def _typed(keys, key, kind):
    value = keys.get(key, kind())
    if not isinstance(value, kind):
        raise Error("WRONGTYPE Operation against a key holding the wrong kind of value")
    return value


class _Socket:
    """One client. A wait that finds nothing advances the clock."""

    def __init__(self, server, timeout_s):
        self.server = server
        self.commands = deque()
        self.input = b""
        self.output = b""
        self.is_ended = False
        self.timeout_s = timeout_s
        self.blocked_until = None
        self.protocol = 2
        self.number = 0
        self.watched = set()
        self.has_seen_change = False
        self.queued = None

    @property
    def keys(self):
        return self.server.databases[self.number]

    def settimeout(self, timeout_s):
        self.timeout_s = timeout_s

    def gettimeout(self):
        return self.timeout_s

    def getpeername(self):
        return "127.0.0.1", 1

    getsockname = getpeername

    def shutdown(self, _how):
        self.close()

    def close(self):
        if self in self.server.sockets:
            self.server.sockets.remove(self)

    def sendall(self, data):
        self.server.writes += 1
        self.input += data
        if not data.endswith(b"\r\n") or re.search(rb"\$\d+\r\n\Z", data):
            return  # redis-py writes a large value apart from its length and its end
        stream = BytesIO(self.input)
        self.input = b""
        while line := stream.readline():
            if line.startswith(b"*"):
                sizes = (int(stream.readline()[1:]) for _ in range(int(line[1:])))
                words = [stream.read(size + 2)[:-2].decode() for size in sizes]
            else:
                words = line.decode().split()
            self.server.asked.append(tuple(words))
            self.commands.append(words)
        self.work()

    def recv(self, size):
        self.work()
        if not (self.output or self.is_ended):
            if not self.timeout_s:
                raise BlockingIOError(11, "Resource temporarily unavailable")
            self.server.clock.advance(self.timeout_s)
            self.work()
            if not self.output:
                raise TimeoutError
        data = self.output[:size]
        self.output = self.output[size:]
        return data

    def work(self):
        while self.commands and not self.is_blocked(*self.commands[0]):
            self.blocked_until = None
            reply = self.reply_to(*self.commands.popleft())
            self.output += self.encoded(reply)

    def is_blocked(self, name, *arguments):
        if name != "BRPOP" or name in self.server.replies or self.keys.keys() & arguments:
            return False
        now = self.server.clock.monotonic()
        self.blocked_until = self.blocked_until or now + float(arguments[-1])
        return now < self.blocked_until

    def reply_to(self, name, *arguments):
        if name in self.server.forbidden:
            return Error(f"NOPERM this user has no permissions to run the '{name.lower()}' command")
        if self.queued is not None and name != "EXEC":
            self.queued.append((name, *arguments))
            return "QUEUED"
        reply = self.server.replies.get(name, getattr(self, f"do_{name.lower()}", None))
        if reply is None and name not in self.server.replies:
            return Error(f"ERR unknown command '{name}'")
        try:
            return reply(*arguments) if callable(reply) else reply
        except Error as error:
            return error

    def encoded(self, value):
        match value:
            case None:
                return b"$-1\r\n" if self.protocol == 2 else b"_\r\n"
            case Error():
                return f"-{value}\r\n".encode()
            case int():
                return b":%d\r\n" % value
            case bytes():  # it is encoded already
                return value
            case list() | tuple():
                return b"*%d\r\n%s" % (len(value), b"".join(map(self.encoded, value)))
        data = str(value).encode()
        return b"$%d\r\n%s\r\n" % (len(data), data)

    # --- commands ---------------------------------------------------------------------------------

    def do_hello(self, protocol, *_login):
        self.protocol = int(protocol)
        return b"%1\r\n+proto\r\n:3\r\n" if self.protocol == 3 else ["proto", 2]

    def do_ping(self):
        return "PONG"

    def do_client(self, *_arguments):
        return OK

    do_auth = do_client

    def do_select(self, number):
        self.number = int(number)
        return OK

    def do_info(self, section=""):
        facts = self.server.info
        if section == "keyspace":
            databases = self.server.databases.items()
            facts = {f"db{it}": f"keys={len(keys)},expires=0" for it, keys in databases if keys}
        return "".join(f"{name}:{value}\r\n" for name, value in facts.items())

    def do_watch(self, *keys):
        self.watched.update(keys)
        return OK

    def do_multi(self):
        self.queued = []
        return OK

    def do_exec(self):
        queued = self.queued
        has_changed = self.has_seen_change
        self.queued = None
        self.watched = set()
        self.has_seen_change = False
        return None if has_changed else [self.reply_to(*each) for each in queued]

    def do_eval(self, script, count, *arguments):
        self.server.database = self.keys
        return self.server.scripts[script](arguments[: int(count)], arguments[int(count) :])

    def do_evalsha(self, digest, *arguments):
        scripts = {sha1(it.encode()).hexdigest(): it for it in self.server.scripts}
        return self.do_eval(scripts[digest], *arguments)

    def do_exists(self, *keys):
        return sum(key in self.keys for key in keys)

    def do_del(self, *keys):
        return sum(self.keys.pop(key, None) is not None for key in keys)

    def do_scan(self, cursor, *options):
        named = dict(zip(options[::2], options[1::2], strict=True))
        kind = list if named.get("TYPE") == "list" else object
        end = int(cursor) + int(named.get("COUNT", 10))
        visited = list(self.keys.items())[int(cursor) : end]
        keys = [key for key, value in visited if isinstance(value, kind)]
        pattern = re.sub(r"\\(.)", r"[\1]", named.get("MATCH", "*"))
        matching = [key for key in keys if fnmatchcase(key, pattern)]
        return [str(end if end < len(self.keys) else 0), matching]

    def do_get(self, key):
        return self.keys.get(key)

    def do_mget(self, *keys):
        return list(map(self.keys.get, keys))

    def do_set(self, key, value, *_expiry):
        self.keys[key] = value
        return OK

    def do_llen(self, key):
        return len(_typed(self.keys, key, list))

    def do_lrange(self, key, start, stop):
        return _typed(self.keys, key, list)[int(start) : int(stop) + 1 or None]

    def do_lpush(self, key, *values):
        self.keys[key] = [*reversed(values), *_typed(self.keys, key, list)]
        return len(self.keys[key])

    def do_rpop(self, key, count=None):
        if count is None:
            return (self.do_rpop(key, 1) or [None])[0]
        elements = _typed(self.keys, key, list)
        popped = [elements.pop() for _ in elements[: int(count)]]
        if not elements:
            self.keys.pop(key, None)
        return popped or None

    def do_brpop(self, *arguments):
        return next(([it, *self.do_rpop(it, 1)] for it in arguments[:-1] if it in self.keys), None)

    def do_sadd(self, key, *members):
        self.keys.setdefault(key, set()).update(members)
        return len(members)

    def do_hset(self, key, *pairs):
        self.keys.setdefault(key, {}).update(zip(pairs[::2], pairs[1::2], strict=True))
        return len(pairs) // 2

    def do_zadd(self, key, *pairs):
        scores = zip(pairs[1::2], map(float, pairs[::2]), strict=True)
        self.keys.setdefault(key, Scores()).update(scores)
        return len(pairs) // 2

    def do_smembers(self, key, _count=None):
        return sorted(_typed(self.keys, key, set))

    do_srandmember = do_smembers

    def do_hget(self, key, name):
        return _typed(self.keys, key, dict).get(name)

    def do_hstrlen(self, key, name):
        return len(self.do_hget(key, name) or "")

    def do_hkeys(self, key):
        return list(_typed(self.keys, key, dict))

    def do_hlen(self, key):
        return len(_typed(self.keys, key, dict))

    do_zcard = do_hlen

    def do_hscan(self, key, *_options):
        return ["0", [*map(str, chain(*_typed(self.keys, key, dict).items()))]]

    do_zscan = do_hscan

    def do_zrangebyscore(self, key, _least, most, *_options):
        scores = _typed(self.keys, key, Scores)
        pairs = [(name, str(score)) for name, score in scores.items() if score <= float(most)]
        return pairs if self.protocol == 3 else [*chain(*pairs)]

    def do_zrange(self, key, *_range_and_options):
        return self.do_zrangebyscore(key, "-inf", "inf")
