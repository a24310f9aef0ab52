"""Finds stray queues: messages that wait on the server where the cluster's workers do not look.

A sender and its workers may differ in the queue's name, the virtual host, the database or the
prefix of keys. Looking changes nothing and takes no message.
"""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Iterator
from contextlib import suppress
from typing import Any, Final

import redis
from amqp.exceptions import AMQPError, ChannelError
from kombu import Connection
from kombu.exceptions import OperationalError

from cyme.brokers.connection.connections import (
    connect,
    temporary_connection,
)
from cyme.brokers.connection.redis_layouts import lists_of
from cyme.brokers.connection.redis_lists import OF_LIMITS, filled_lists, oldest_messages
from cyme.brokers.control.signs import KEY_PREFIX, has_amqp_sign
from cyme.brokers.priorities import KOMBU_SEPARATOR, USUAL_SEPARATORS, list_named, was_filed_in
from cyme.models.broker import RABBITMQ
from cyme.models.inspection import WATCH_SIGN, StrayQueue, StraySearch
from cyme.models.records import Broker
from cyme.models.running_workers import MailboxName
from cyme.values import replace
from cyme.worker_protocol.sessions.store import is_inbox

#: Limits on the Redis databases searched, the keys scanned in the broker's own database, and the
#: lists read.
_DATABASES_MAX: Final = 16
_SCANS_MAX: Final = 10
_KEYS_AT_ONCE: Final = 1_000
_LISTS_MAX: Final = 100

#: The databases that are searched if the server does not list those with keys.
_USUAL_DATABASES: Final = (0, 1, 2, 3)

_DEFAULT_HOST: Final = "/"

_WATCH_KEY: Final = KEY_PREFIX + WATCH_SIGN

#: Kombu names a worker's own queue for a broadcast with a UUID.
_OF_BROADCASTS: Final = re.compile(r"bcast\.[0-9a-f]{8}-")


def strays(
    connection: Connection, broker: Broker, name: str, search: StraySearch
) -> Iterator[StrayQueue]:
    """Yield the stray queues that contain messages; ``name`` names further connections."""
    if broker.kind.lists_queues:
        stray_queues = _on_redis(connection.default_channel, broker, search)
    else:
        stray_queues = _by_name(broker, name, search)
    return (each for each in stray_queues if each.depth)


def _by_name(broker: Broker, name: str, search: StraySearch) -> Iterator[StrayQueue]:
    """Ask for queues by name: only Redis lists its queues."""
    yield from _in_virtual_host(broker, name, broker.virtual_host, search.guesses)
    hosts = {_DEFAULT_HOST, *search.virtual_hosts} if broker.kind is RABBITMQ else set()
    for host in sorted(hosts - {broker.virtual_host}):
        yield from _in_virtual_host(broker, name, host, search.queues)


def _in_virtual_host(
    broker: Broker, name: str, host: str, queues: Collection[str]
) -> Iterator[StrayQueue]:
    if not queues:
        return
    location = "" if host == broker.virtual_host else f"the virtual host {host} of the same server"
    # The user may not be allowed to look there.
    with suppress(AMQPError, OperationalError), temporary_connection(broker, name) as connection:
        connection.virtual_host = host
        connect(connection)
        channel = connection.channel()
        for queue in queues:
            with suppress(ChannelError):  # there is no such queue
                declared = channel.queue_declare(queue=queue, passive=True)
                is_waiting = bool(location and declared.message_count)
                yield StrayQueue(
                    name=queue,
                    location=location,
                    depth=declared.message_count,
                    has_workers=declared.consumer_count > 0
                    or (is_waiting and _is_watched(channel)),
                )


def _is_watched(channel: Any) -> bool:
    with suppress(ChannelError):  # this user may not ask
        return has_amqp_sign(channel, WATCH_SIGN)
    return False


def _on_redis(channel: Any, broker: Broker, search: StraySearch) -> Iterator[StrayQueue]:
    client: Any = redis.Redis(connection_pool=channel.pool)
    prefix = channel.global_keyprefix or ""
    # Each worker binds a queue to the exchange of remote control.
    binding = f"_kombu.binding.{broker.options.control_exchange}.pidbox"
    for key in dict.fromkeys([*_unread_lists(channel, client, search), *_lists(client)]):
        name = _without_priority(channel, client, key, search)
        if name.startswith(prefix) and (queue := name.removeprefix(prefix)) in search.known:
            if name != key and not _may_be_read(channel, queue, key):
                stray = _read(client, key, queue, f"the priority list {key!r}", has_workers=False)
                if stray.task:
                    yield replace(stray, is_priority=True)
            continue
        queue = next((each for each in search.queues if _is_prefixed(name, each)), "")
        if queue:
            other = name.removesuffix(queue)
            has_workers = any(client.exists(other + it) for it in (binding, _WATCH_KEY))
            yield _read(client, key, queue, f"keys with the prefix {other!r}", has_workers)
        elif name.startswith(prefix):
            stray = _read(client, key, name.removeprefix(prefix), "", has_workers=False)
            if stray.task:  # or it is a list of another program
                yield stray
    if search.queues:
        yield from _in_databases(channel, client, search.queues, f"{prefix}{binding}")


def other_mailboxes(channel: Any, broker: Broker) -> list[MailboxName]:
    """Return under which other prefixes and exchanges workers have listened on a Redis."""
    client: Any = redis.Redis(connection_pool=channel.pool)
    cursor = 0
    keys = list[bytes]()
    with suppress(redis.ResponseError):  # this user may not ask
        for _ in range(_SCANS_MAX):
            cursor, batch = client.scan(cursor, "*_kombu.binding.*.pidbox", count=_KEYS_AT_ONCE)
            keys += batch
            if not cursor:
                break
    parts = (each.decode(errors="replace").partition("_kombu.binding.") for each in keys)
    names = {MailboxName(prefix, rest.removesuffix(".pidbox")) for prefix, _, rest in parts}
    own = MailboxName(channel.global_keyprefix or "", broker.options.control_exchange)
    return sorted(each for each in names - {own} if not each.exchange.startswith("reply."))


def _unread_lists(channel: Any, client: Any, search: StraySearch) -> list[str]:
    """Return the lists that a watch has found and that no worker reads. A scan may miss them."""
    keys = set[str]()
    for queue in search.queues:
        keys |= {*lists_of(channel, queue, with_unread=True)} - {*lists_of(channel, queue)}
    return sorted(key for key, it in filled_lists(client, list(keys)).items() if type(it) is int)


def _without_priority(channel: Any, client: Any, key: str, search: StraySearch) -> str:
    """Return the key of the queue that a list belongs to."""
    prefix = channel.global_keyprefix or ""
    name = key.removeprefix(prefix)
    if name in search.known or (candidate := list_named(name)) is None:
        return key
    is_usual = candidate.separator in USUAL_SEPARATORS and candidate.queue in search.known
    is_stated = candidate.separator in {KOMBU_SEPARATOR, channel.own_layout.separator}
    if is_usual or is_stated or was_filed_in(_oldest(client, key), candidate):
        return key.removesuffix(name) + candidate.queue
    return key


def _may_be_read(channel: Any, queue: str, key: str) -> bool:
    """A watch cannot tell which lists the workers of a queue read, until one of them says so."""
    is_unknown = channel.layouts is not None and not channel.layouts.read_by_workers(queue)
    return is_unknown or key in lists_of(channel, queue)


def _in_databases(
    channel: Any, client: Any, queues: Collection[str], binding: str
) -> Iterator[StrayQueue]:
    options: dict[str, Any] = channel.pool.connection_kwargs
    try:
        numbers = [int(name.removeprefix("db")) for name in client.info("keyspace")]
    except redis.ResponseError:  # this user may not ask
        numbers = list(_USUAL_DATABASES)
    prefix = channel.global_keyprefix or ""
    queue_of = {f"{prefix}{queue}": queue for queue in queues}
    for number in numbers[:_DATABASES_MAX]:
        if number == int(options.get("db", 0)):
            continue
        pool = redis.ConnectionPool(
            connection_class=channel.pool.connection_class, **{**options, "db": number}
        )
        other: Any = redis.Redis(connection_pool=pool)
        try:
            for key, length in filled_lists(other, list(queue_of)).items():
                if isinstance(length, int):
                    has_workers = bool(other.exists(binding)) and _is_listened(client, number)
                    has_workers |= bool(other.exists(prefix + _WATCH_KEY))
                    location = f"database {number} of the same server"
                    yield _read(other, key, queue_of[key], location, has_workers)
        finally:
            pool.disconnect()


def _is_listened(client: Any, database: int) -> bool:
    """Return whether a worker may listen in a database; a killed one leaves its binding behind."""
    try:
        subscribers = client.client_list(_type="pubsub")
    except redis.ResponseError:  # this user may not ask
        return True
    return any(int(each["db"]) == database for each in subscribers)


def _read(client: Any, key: str, queue: str, location: str, has_workers: bool) -> StrayQueue:
    idle_s = None
    # Reading the list resets this time. A server that evicts by frequency does not keep it.
    with suppress(redis.ResponseError):
        idle_s = client.object("idletime", key)
    return StrayQueue(
        name=queue,
        location=location,
        depth=int(client.llen(key)),
        task=_task_in(_oldest(client, key)),
        has_workers=has_workers,
        idle_s=idle_s,
    )


def _oldest(client: Any, key: str) -> bytes:
    return oldest_messages(client, [key]).get(key, b"")


def _task_in(message: bytes) -> str:
    """Return the name of the task in a message; empty if it is none, or too large to be read."""
    if message:
        with suppress(ValueError, RecursionError):
            match json.loads(message):
                case {"headers": {"task": str(name)}}:
                    return name
    return ""


def _lists(client: Any) -> list[str]:
    """Return the keys of lists that a bounded scan finds, and that may be queues."""
    cursor = 0
    list_keys = list[str]()
    for _ in range(_SCANS_MAX):
        cursor, keys = client.scan(cursor, count=_KEYS_AT_ONCE, _type="list")
        list_keys += filter(_may_be_queue, (key.decode(errors="replace") for key in keys))
        if not cursor:
            break
    return list_keys[:_LISTS_MAX]


def _may_be_queue(key: str) -> bool:
    # A worker that shuts down returns its copy of a broadcast to a list for each other worker.
    is_private = key.endswith(".pidbox") or _OF_BROADCASTS.search(key)
    return not (is_private or OF_LIMITS in key or is_inbox(key))


def _is_prefixed(key: str, queue: str) -> bool:
    """Return whether a key is a queue's name, alone or after a prefix and a separator."""
    return key.endswith(queue) and not key.removesuffix(queue)[-1:].isalnum()
