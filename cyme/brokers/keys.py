"""Whether two URLs lead to the same broker, and to the same queues on it."""

from __future__ import annotations

from ast import literal_eval
from collections.abc import Callable
from functools import lru_cache
from hashlib import sha256

from cyme.base.text.urls import parts_of
from cyme.models.records import Broker, BrokerOptions

#: The periodic work compares the same few brokers many times a second, and parsing is slow.
_PARSED_MAX = 256

#: Returns the same key for all keys of brokers that lead to one namespace.
NamespaceOf = Callable[[str], str]


@lru_cache(_PARSED_MAX)
def broker_key(broker: Broker) -> str:
    """Return the part that all URLs of a broker share: no user, password or query."""
    parts = parts_of(broker.url)
    if parts.scheme.endswith("+socket"):
        return f"{parts.scheme}://{parts.path}/{broker.virtual_host}"
    return f"{broker.scheme}://{broker.hostname or ''}:{broker.port or ''}/{broker.virtual_host}"


#: A broker's key and an application's broker options. On Redis, applications with different options
#: have different keys for their queues.
Access = tuple[str, BrokerOptions]


def queues_at(access: Access, namespace_of: NamespaceOf = str) -> tuple[str, str]:
    """Return the namespace in which a queue's name is resolved.

    Args:
        namespace_of: Returns one key for all host names of a broker.
    """
    key, options = access
    return namespace_of(key), options.app or _key_prefix(options.transport)


@lru_cache(_PARSED_MAX)
def _key_prefix(transport: str) -> str:
    return repr(literal_eval(transport).get("global_keyprefix", ""))


def shares_queues(one: Broker, other: Broker, namespace_of: NamespaceOf = str) -> bool:
    """Return whether a queue's name means the same queue on both brokers."""
    namespaces = {
        queues_at((broker_key(each), each.options), namespace_of) for each in (one, other)
    }
    return len(namespaces) == 1


@lru_cache(_PARSED_MAX)
def heard_at(broker: Broker) -> tuple[object, ...]:
    """Return the options that, with the broker's key, decide where workers publish events."""
    transport = literal_eval(broker.options.transport)
    prefixes = (transport.get("global_keyprefix"), transport.get("fanout_prefix"))
    return (broker.options.event_exchange, *map(repr, prefixes), broker.options.app)


def channel_name(broker: Broker) -> str:
    """Return the name of a relayed broker's local channel. A new password does not change it."""
    return f"{broker.options.app}-{sha256(broker_key(broker).encode()).hexdigest()[:8]}"
