"""Whether two URLs lead to the same broker, and to the same queues on it."""

from __future__ import annotations

from ast import literal_eval
from collections.abc import Callable

from cyme.models.records import Broker, BrokerOptions
from cyme.urls import parts_of


def broker_key(broker: Broker) -> str:
    """Return what all URLs of a broker have in common, without a user, password or query."""
    parts = parts_of(broker.url)
    if parts.scheme.endswith("+socket"):
        return f"{parts.scheme}://{parts.path}/{broker.virtual_host}"
    return f"{broker.scheme}://{broker.hostname or ''}:{broker.port or ''}/{broker.virtual_host}"


#: A broker's key, and what an application says of reaching it: queues have other names on Redis
#: for applications with other options.
Access = tuple[str, BrokerOptions]


def queues_at(access: Access, place_of: Callable[[str], str] = str) -> tuple[str, str]:
    """Return what decides which queue is meant by a name.

    Args:
        place_of: Returns one key for all host names of a broker.
    """
    key, options = access
    return place_of(key), repr(literal_eval(options.transport).get("global_keyprefix", ""))


def shares_queues(one: Broker, other: Broker, place_of: Callable[[str], str] = str) -> bool:
    """Tell whether the name of a queue means the same queue on both."""
    places = {queues_at((broker_key(each), each.options), place_of) for each in (one, other)}
    return len(places) == 1


def heard_at(broker: Broker) -> tuple[object, ...]:
    """Return what decides where on a broker workers tell of their tasks, beside its key."""
    transport = literal_eval(broker.options.transport)
    prefixes = (transport.get("global_keyprefix"), transport.get("fanout_prefix"))
    return (broker.options.event_exchange, *map(repr, prefixes))
