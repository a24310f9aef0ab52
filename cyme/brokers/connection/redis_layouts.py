"""Learns in which lists of Redis the tasks of each queue wait (``cyme.brokers.priorities``).

A watch may have only a URL, and its broker may serve several applications. So it takes the layout
of a queue from the statistics of that queue's workers, and else from the keys. All connections of a
process share what it has learned, because most of them are too short-lived to learn anything.

Laws:

* while workers state a layout, a queue consists of the lists that they read. Otherwise it consists
  of all its lists;
* a name alone makes no list part of a queue, because ``gpu:1`` may be a queue itself, and a purge
  of ``gpu`` would delete it. The list's oldest message decides;
* the lists of known and usual separators are asked for by name, so the size of Redis does not
  matter. A scan finds the others, and runs only for queues without a worker;
* if a queue may have further messages, ``doubt`` says why.
"""

from __future__ import annotations

import time
from ast import literal_eval
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from itertools import chain
from math import inf
from typing import Any, Final

import redis

from cyme.base.text.words import counted
from cyme.brokers.connection.redis_lists import filled_lists, oldest_messages
from cyme.brokers.connection.redis_scans import Scan, literal
from cyme.brokers.keys import broker_key
from cyme.brokers.priorities import (
    KOMBU_SEPARATOR,
    USUAL_SEPARATORS,
    USUAL_STEPS,
    Binding,
    Layout,
    PriorityList,
    binding_in,
    list_named,
    was_filed_in,
)
from cyme.models.broker import REDIS
from cyme.models.inspection import DEFAULT_QUEUE
from cyme.models.latest import Latest
from cyme.models.records import Broker
from cyme.worker_protocol.sessions.store import list_key

BINDINGS: Final = "_kombu.binding."

#: A worker's statement counts for this many seconds. Each survey repeats it.
STATED_S: Final = 180.0
#: A queue with such a statement is checked for other lists this often, in seconds.
CHECK_PERIOD_S: Final = 30.0

#: The bindings are read and the scan goes on at most this often, in seconds.
SEARCH_PERIOD_S: Final = 10.0
#: While no separator is known, the scan takes this many commands each time, and otherwise one.
SCANS_MAX: Final = 10
#: A finished scan shows for this many seconds after its start that no other list exists.
SCANNED_S: Final = 120.0

_NAMESPACES_MAX: Final = 256
_QUEUES_MAX: Final = 10_000
_LAYOUTS_MAX: Final = 4
_LISTS_MAX: Final = 64
_EXCHANGES_MAX: Final = 20
_BINDINGS_MAX: Final = 100

_NO_SEPARATOR: Final = (
    "no worker shows how the lists of its priorities are named, and Cyme could not search all keys "
    "of Redis"
)

#: The fields of a ``PriorityList``.
_ListFields = tuple[int, str, str]


class _Queue:
    """What is known of one queue. The times are monotonic seconds."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.stated: Latest[Layout, float] = Latest(_LAYOUTS_MAX)
        self.found: Latest[PriorityList, None] = Latest(_LISTS_MAX)
        self.checked_at = -inf
        self.doubt = ""

    def read_by_workers(self) -> set[PriorityList]:
        now = time.monotonic()
        layouts = (each for each, at in self.stated.items() if now - at < STATED_S)
        return {each for layout in layouts for each in layout.lists(self.name)}


class Layouts:
    """What is known of the queues in one database, under one prefix of keys."""

    def __init__(self, prefix: str, control_exchange: str) -> None:
        self._prefix = prefix
        self._usual_exchanges = (DEFAULT_QUEUE, f"{control_exchange}.pidbox")
        self._queues: Latest[str, _Queue] = Latest(_QUEUES_MAX)
        self._separators: Latest[str, None] = Latest(_LAYOUTS_MAX)
        self._stated_separators: Latest[str, None] = Latest(_LAYOUTS_MAX)
        self._lists = Scan(f"{literal(prefix)}*[0-9]", "list")
        self._searched_at = -inf
        self.bindings = Scan(f"{literal(prefix)}{BINDINGS}*")

    @property
    def separator(self) -> str | None:
        """The separator of the workers, or else of the keys; None unless they agree on one."""
        separators = self._stated_separators or self._separators
        return next(iter(separators)) if len(separators) == 1 else None

    def note_worker(self, queues: Iterable[str], layout: Layout) -> None:
        self._separators[layout.separator] = self._stated_separators[layout.separator] = None
        for name in queues:
            self._queue(name).stated[layout] = time.monotonic()

    def for_sending(self, queue: str, own: Layout) -> Layout:
        """Return a layout whose lists the workers of a queue read."""
        if queue in self._queues and (stated := self._queues[queue].stated):
            return next(reversed(stated))
        # Without the steps, only the list of the priority 0 is sure to be read.
        return own if self.separator in {None, own.separator} else Layout(steps=(0,))

    def read_by_workers(self, queue: str) -> set[PriorityList]:
        """Return the lists that a queue's workers read; empty if none has stated its layout."""
        return self._queues[queue].read_by_workers() if queue in self._queues else set()

    def found(self, queue: str) -> set[PriorityList]:
        """Return the lists in which messages of a queue have been found."""
        return set(self._queues[queue].found) if queue in self._queues else set()

    def possible(self, queue: str) -> set[PriorityList]:
        """Return the lists that a queue may have with the known and the usual separators."""
        separators = {*USUAL_SEPARATORS, *self._separators}
        return {PriorityList.of(queue, it, step) for it in separators for step in USUAL_STEPS}

    def doubt(self, queue: str) -> str:
        return self._queues[queue].doubt if queue in self._queues else ""

    def read_bindings(self, client: Any, exchanges: Iterable[str]) -> list[Binding]:
        """Return some bindings of exchanges, and note their separators."""
        with client.pipeline(transaction=False) as asking:
            for exchange in exchanges:
                asking.srandmember(f"{self._prefix}{BINDINGS}{exchange}", _BINDINGS_MAX)
            replies = asking.execute(raise_on_error=False)
        members = chain.from_iterable(each for each in replies if isinstance(each, list))
        bindings = list(filter(None, (binding_in(it.decode(errors="replace")) for it in members)))
        for each in bindings:
            self._separators[each.separator] = None
        return bindings

    def learn(self, client: Any, names: Sequence[str], own: Layout) -> None:
        """Look for further lists of some queues. ``own`` is the layout of the connection."""
        now = time.monotonic()
        queues = [self._queue(name) for name in names]
        unstated = [each for each in queues if not each.read_by_workers()]
        if unstated:
            self._search(client, unstated)
        overdue = [each for each in queues if now - each.checked_at >= CHECK_PERIOD_S]
        doubted = [each for each in queues if each.doubt]
        self._check(client, list(dict.fromkeys([*unstated, *overdue, *doubted])), own)

    def _queue(self, name: str) -> _Queue:
        queue = self._queues[name] = self._queues.get(name) or _Queue(name)
        return queue

    def _search(self, client: Any, queues: Sequence[_Queue]) -> None:
        """Look for unusual separators. The exchange of a queue often has that queue's name."""
        now = time.monotonic()
        is_due = now - self._searched_at >= SEARCH_PERIOD_S
        if names := [each.name for each in queues if is_due or each.checked_at == -inf]:
            self.read_bindings(client, {*self._usual_exchanges, *names[:_EXCHANGES_MAX]})
        if is_due:
            self._lists.advance(client, 1 if self._separators else SCANS_MAX)
            self._searched_at = now

    def _check(self, client: Any, queues: Sequence[_Queue], own: Layout) -> None:
        """Ask for the lists that the queues may have beside those that count already."""
        candidates = self._candidates(queues, own)
        filled = filled_lists(client, list(candidates))
        lengths = {
            PriorityList(*candidates[key]): it for key, it in filled.items() if isinstance(it, int)
        }
        unclear = self._judge(client, [it for it in lengths if it not in self.found(it.queue)])
        is_scanned = time.monotonic() - self._lists.whole_since < SCANNED_S
        knows_names = bool(self._separators) or is_scanned or own != Layout()
        for queue in queues:
            queue.checked_at = time.monotonic()
            unread = sum(lengths.get(each, 0) for each in queue.found)
            if unread and queue.read_by_workers():
                queue.doubt = (
                    f"lists of priorities that its workers do not read have "
                    f"{counted(unread, 'more message')}"
                )
            elif name := unclear.get(queue.name):
                queue.doubt = f"the list {name!r} may have one of its priorities"
            else:
                queue.doubt = "" if knows_names else _NO_SEPARATOR

    def _candidates(self, queues: Sequence[_Queue], own: Layout) -> Mapping[str, _ListFields]:
        """Return the lists by their keys. Most are empty, so a ``PriorityList`` costs too much."""
        scanned: dict[str, set[PriorityList]] = defaultdict(set)
        for key in self._lists.keys if queues else ():
            if each := list_named(key.removeprefix(self._prefix)):
                scanned[each.queue].add(each)
        suffixes = [(each.name, each.step, each.separator) for each in self.possible("")]
        candidates: dict[str, _ListFields] = {}
        for queue in queues:
            name = queue.name
            lists = {name + suffix: (step, name, separator) for suffix, step, separator in suffixes}
            lists |= {each.name: each for each in (*scanned[name], *queue.found)}
            for each in queue.read_by_workers() or (*own.lists(name), *queue.found):
                lists.pop(each.name, None)
            candidates |= {self._prefix + key: each for key, each in lists.items()}
        return candidates

    def _judge(self, client: Any, lists: Sequence[PriorityList]) -> Mapping[str, str]:
        """Add the lists that are a queue's to it. Return the name of an unclear one by queue."""
        ambiguous = {
            self._prefix + each.name: each
            for each in lists
            if each.separator not in {"", KOMBU_SEPARATOR}
        }
        accepted = set(lists).difference(ambiguous.values())
        unclear = {}
        for key, message in oldest_messages(client, list(ambiguous)).items():
            each = ambiguous[key]
            if was_filed_in(message, each) or (not message and each.separator in self._separators):
                accepted.add(each)
            elif not message:  # it is too large to be read
                unclear[each.queue] = each.name
        for each in accepted:
            self._queue(each.queue).found[each] = None
            if each.separator:
                self._separators[each.separator] = None
        return unclear


class _Learned:
    """The layouts of all namespaces. Only a watch learns them: other branches have the settings."""

    def __init__(self) -> None:
        self.is_on = False
        self.by_namespace: Latest[tuple[str, str], Layouts] = Latest(_NAMESPACES_MAX)


_learned = _Learned()


def learn_layouts() -> None:
    """Let the connections of this process learn layouts from now on."""
    _learned.is_on = True


def layouts_of(broker: Broker) -> Layouts | None:
    """Return what is known of a broker; None if only its options count."""
    if not _learned.is_on or broker.kind is not REDIS:
        return None
    prefix = str((literal_eval(broker.options.transport) or {}).get("global_keyprefix") or "")
    namespace = broker_key(broker), prefix
    layouts = _learned.by_namespace.get(namespace)
    layouts = layouts or Layouts(prefix, broker.options.control_exchange)
    _learned.by_namespace[namespace] = layouts
    return layouts


def learn(channel: Any, queues: Sequence[str]) -> Mapping[str, str]:
    """Bring the lists of queues up to date, and return why some may have further messages."""
    if (layouts := channel.layouts) is None:
        return {}
    layouts.learn(redis.Redis(connection_pool=channel.pool), queues, channel.own_layout)
    return {queue: doubt for queue in queues if (doubt := layouts.doubt(queue))}


def reply_lists(channel: Any, queue: str) -> list[str]:
    """Return the keys of a queue of replies. A worker without the step 0 replies to its last."""
    keys = lists_of(channel, queue)
    if channel.layouts is not None:
        prefix = channel.global_keyprefix or ""
        keys += (prefix + each.name for each in sorted(channel.layouts.possible(queue)))
    return list(dict.fromkeys(keys))


def lists_of(channel: Any, queue: str, *, with_unread: bool = False) -> list[str]:
    """Return the keys of a queue's lists, in the order in which workers empty them.

    Args:
        with_unread: Whether to add the lists that the workers of the queue do not read.
    """
    if (layouts := channel.layouts) is None:
        return [list_key(channel, queue, step) for step in channel.priority_steps]
    lists = layouts.read_by_workers(queue)
    if with_unread or not lists:
        lists |= {*channel.own_layout.lists(queue), *layouts.found(queue)}
    return [f"{channel.global_keyprefix or ''}{each.name}" for each in sorted(lists)]
