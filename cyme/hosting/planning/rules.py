"""Which apps would lose tasks to a new one, and which broker would keep them apart."""

from __future__ import annotations

from ast import literal_eval
from collections.abc import Collection, Iterable, Mapping
from itertools import count

from msgspec import Struct

from cyme.base.text.urls import parts_of, urls_in
from cyme.models.records import Broker

#: Equal names of queues mean different queues if one of these transport options differs.
_SEPARATING = (
    *("global_keyprefix", "master_name", "queue_name_prefix", "region"),
    *("predefined_queues", "data_folder_in"),
)


class QueueUse(Struct, frozen=True):
    """Some queues at a broker that have the tasks of an app."""

    app: str
    broker: Broker
    queues: frozenset[str]


class SharedQueues(Struct, frozen=True):
    app: str
    queues: tuple[str, ...]


def may_meet(one: QueueUse, other: QueueUse) -> bool:
    """Return whether two uses have a queue in common, if their brokers are one server."""
    return bool(one.queues & other.queues) and _place(one.broker) == _place(other.broker)


def _place(broker: Broker) -> tuple[object, ...]:
    options = literal_eval(broker.options.transport)
    return broker.virtual_host, *(options.get(name) or None for name in _SEPARATING)


def shared(
    own: QueueUse, others: Iterable[QueueUse], servers: Mapping[Broker, Collection[str]]
) -> tuple[SharedQueues, ...]:
    """Return the common queues by app. ``servers`` has all known names of each broker's server."""
    by_app: dict[str, set[str]] = {}
    for each in others:
        if may_meet(own, each) and set(servers[own.broker]) & set(servers[each.broker]):
            by_app.setdefault(each.app, set()).update(own.queues & each.queues)
    return tuple(SharedQueues(app, tuple(sorted(by_app[app]))) for app in sorted(by_app))


def separate(broker: Broker, app: str, urls_in_use: Iterable[str]) -> Broker | None:
    """Return another namespace on the server of a broker; None if its URL cannot name one."""
    if not (broker.kind.has_identity and broker.hostname):
        return None
    name = app
    if broker.kind.numbers_namespaces:
        # Another host name may lead to the same server, so only the port counts.
        alike = (each for each in map(Broker, urls_in_use) if each.port == broker.port)
        taken = {each.virtual_host for each in (broker, *alike)}
        name = next(each for each in map(str, count(2)) if each not in taken)  # 1 is often a cache
    urls = (parts_of(each)._replace(path=f"/{name}").geturl() for each in urls_in(broker.url))
    return Broker(";".join(urls))
