"""The limits of an app as a worker reads them, and the names of their parts at the broker."""

from __future__ import annotations

import json
import logging
import threading
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from functools import lru_cache
from hashlib import blake2b
from pathlib import Path
from typing import Any, NamedTuple

from cyme.worker_protocol.signatures import signature_of

logger = logging.getLogger(__name__)

#: Names the file with the limits of the worker's app.
VARIABLE = "CYME_LIMITS"

#: The key of all tasks of a limit without ``per``, and of a line that several values share.
SHARED = "all"
#: The key of the tasks with a paused value begins with this. No digest does.
PAUSED = "paused"

_DIGEST_BYTES = 10


class Counter(NamedTuple):
    """A count of running tasks at the broker, and its maximum; None if it only counts."""

    name: str
    most: int | None


class Limit(NamedTuple):
    """A limit on one task of an app. A removed limit has no numbers, and a pause is a zero.

    The tasks with a paused value have a key of their own, whatever ``per`` is. Its limit is zero.
    """

    app: str
    task: str
    at_once: int | None = None
    starts: int | None = None  # at most so many in ``period_s``
    period_s: float = 0.0
    per: str | None = None
    total: int | None = None  # at once, over all values of ``per``
    paused_for: tuple[str, ...] = ()  # each as ``argument=value``

    @classmethod
    def of(cls, fields: Mapping[str, Any]) -> Limit:
        """Return the limit in a JSON object, which may lack fields or have further ones."""
        limit = cls(**{name: fields[name] for name in cls._fields if name in fields})
        return limit._replace(paused_for=tuple(limit.paused_for))

    @property
    def name(self) -> str:
        """The prefix of all its keys and queues at the broker."""
        return f"cyme.limit.{digest(self.app, self.task)}"

    @property
    def is_removed(self) -> bool:
        return not (self.has_numbers or self.paused_for)

    @property
    def has_numbers(self) -> bool:
        return self.at_once is not None or self.starts is not None or self.total is not None

    @property
    def paused_keys(self) -> list[str]:
        return [_paused_key(each) for each in self.paused_for]

    @property
    def held_keys(self) -> list[str]:
        """The keys of lines with only paused calls. Those from before a pause keep their key."""
        pauses = (each.partition("=") for each in self.paused_for)
        earlier = [digest(self.name, value) for name, _, value in pauses if name == self.per]
        return self.paused_keys + earlier

    def at_zero(self) -> Limit:
        """Return the limit under which no task starts. It counts the running tasks as before."""
        return self._replace(at_once=0) if self.per is None else self._replace(total=0)

    def pauses(self, key: str) -> bool:
        """Return whether no task of a key may start, however few of them run."""
        return self.over_all.at_once == 0 or key in self.held_keys

    def applies_to(self, key: str) -> bool:
        """Return whether the tasks of a key need a permit."""
        return self.has_numbers or key in self.paused_keys

    @property
    def in_use(self) -> str:
        """The name of the counter of all its running tasks."""
        return f"{self.name}.running"

    @property
    def over_all(self) -> Limit:
        """The part of the limit that all its tasks share."""
        return self if self.per is None else Limit(self.app, self.task, at_once=self.total)

    @property
    def for_each(self) -> Limit | None:
        """The part that each value has for itself; None if it adds nothing to ``over_all``."""
        is_needed = self.per is not None and (self._counts_values or self.starts is not None)
        at_once = self.at_once if self._counts_values else None
        return self._replace(at_once=at_once, total=None) if is_needed else None

    @property
    def _counts_values(self) -> bool:
        return self.at_once is not None and (not self.total or self.at_once < self.total)

    def counters(self, key: str) -> tuple[Counter, ...]:
        """Return the counters in which a running task takes part."""
        if key in self.paused_keys:
            return (Counter(self.in_use, 0),)
        if self.per is None:
            return (Counter(self.in_use, self.at_once),)
        # On RabbitMQ each counter is a queue. A task that the total refuses makes none.
        own = [Counter(f"{self.in_use}.{key}", self.at_once)] if self._counts_values else []
        return (Counter(self.in_use, self.total), *own)

    def calls(self, key: str = "") -> str:
        """Return the name of the count of called tasks: those of one value, or all."""
        return f"{self.name}.called.{key}"

    def window(self, key: str) -> str:
        """Return the name of the log of recent starts."""
        return f"{self.name}.started.{round(self.period_s * 1000)}.{key if self.per else SHARED}"


def servers_of(limit: str, queue: str) -> str:
    """Return the name of the count of workers that serve a limit's lines of one queue."""
    return f"{limit}.servers.{digest(queue)}"


class Line(NamedTuple):
    """The waiting tasks of one limit that came from one queue, and have one key and one rank.

    Lines of a lower rank are served first. The rank stands for the priority of their tasks.
    """

    limit: str
    queue: str
    label: str  # the key, and a rank other than 0 after a tilde

    @classmethod
    def ranked(cls, limit: Limit, queue: str, key: str, rank: int) -> Line:
        return cls(limit.name, queue, f"{key}~{rank}" if rank else key)

    @property
    def key(self) -> str:
        return self.label.partition("~")[0]

    @property
    def rank(self) -> int:
        return int(self.label.partition("~")[2] or 0)

    @property
    def name(self) -> str:
        return f"{self.limit}.waiting.{digest(self.queue, self.label)}"

    @property
    def entry(self) -> str:
        """The line as the list of its limit's lines has it."""
        return f"{self.label} {self.queue}"

    @classmethod
    def of(cls, limit: Limit, entry: str | bytes) -> Line:
        label, _, queue = (entry if isinstance(entry, str) else entry.decode()).partition(" ")
        return cls(limit.name, queue, label)


@lru_cache(maxsize=1024)
def digest(*texts: str) -> str:
    return blake2b(json.dumps(texts).encode(), digest_size=_DIGEST_BYTES).hexdigest()


def key_of(
    limit: Limit, function: Callable[..., Any], args: Sequence[Any], kwargs: Mapping[str, Any]
) -> str:
    """Return a digest of the task's value for ``per``, so that the value itself is in no name.

    Tasks without the argument count as having None. ``42`` and ``"42"`` are one value.
    """
    for paused in limit.paused_for:
        argument, _, value = paused.partition("=")
        if _value_of(argument, function, args, kwargs) == value:
            return _paused_key(paused)
    if limit.per is None:
        return SHARED
    return digest(limit.name, _value_of(limit.per, function, args, kwargs))


def _paused_key(paused: str) -> str:
    return PAUSED + digest(paused)


def _value_of(
    argument: str, function: Callable[..., Any], args: Sequence[Any], kwargs: Mapping[str, Any]
) -> str:
    """Return the value of one argument of a call, as text."""
    value = None
    with suppress(TypeError, ValueError):  # the arguments do not fit, and the task will fail
        if argument in kwargs:
            value = kwargs[argument]
        else:
            bound = _signature_of(function).bind_partial(*args)
            bound.apply_defaults()
            value = bound.arguments.get(argument)
    if isinstance(value, (dict, list)):
        with suppress(TypeError, ValueError):  # keys that have no order
            value = json.dumps(value, sort_keys=True, default=str)
    return str(value)


_signature_of = lru_cache(maxsize=256)(signature_of)


def takes_argument(function: Callable[..., Any], name: str) -> bool:
    parameters = signature_of(function).parameters
    return name in parameters or any(each.kind is each.VAR_KEYWORD for each in parameters.values())


class Limits:
    """The limits that a worker applies."""

    def __init__(self) -> None:
        self._limits: Mapping[str, Limit] = {}
        self._changing = threading.Lock()

    def read(self) -> Mapping[str, Limit]:
        """Return the limits by task name."""
        return self._limits

    def replace(self, limits: Iterable[Limit]) -> None:
        with self._changing:
            self._limits = {each.task: each for each in limits}

    def retire(self, limit: Limit) -> None:
        """Leave a removed limit out until the limits change."""
        with self._changing:
            self._limits = {name: each for name, each in self._limits.items() if each != limit}


def _whole_limit(fields: Mapping[str, Any]) -> Limit:
    """Return a limit of the file. A number that is missing there must not read as no limit."""
    if missing := set(Limit._fields).difference(fields, ["paused_for"]):
        raise LookupError(f"a limit lacks {sorted(missing)}")
    return Limit.of(fields)


class LimitsFile(Limits):
    """The file that the branch writes. If it is missing or damaged, the last limits stay.

    Args:
        fresh_s: The file is checked for a change at most this often.
    """

    def __init__(self, path: str, fresh_s: float = 0.0) -> None:
        super().__init__()
        self._fresh_s = fresh_s
        self._path = Path(path)
        self._version: object = None
        self._fresh_until = 0.0

    def read(self) -> Mapping[str, Limit]:
        now = time.monotonic()
        if now < self._fresh_until:
            return self._limits
        self._read_if_changed()
        self._fresh_until = now + self._fresh_s
        return self._limits

    def _read_if_changed(self) -> None:
        try:
            file_stat = self._path.stat()
        except OSError:  # the app has never had a limit
            return
        version = (file_stat.st_ino, file_stat.st_mtime_ns, file_stat.st_size)
        if version != self._version:
            try:
                self.replace(map(_whole_limit, json.loads(self._path.read_bytes())))
            except (OSError, ValueError, LookupError, TypeError):
                logger.exception("The file of limits cannot be read")
            self._version = version
