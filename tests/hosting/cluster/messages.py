"""Strategies that make every message that branches exchange, and all that is in them."""

from __future__ import annotations

import re
from types import NoneType, UnionType
from typing import Annotated, Union, get_args, get_origin

from hypothesis import settings
from hypothesis import strategies as st
from msgspec.structs import fields

from cyme.hosting.cluster.codec import messages as rows
from cyme.hosting.cluster.protocol.messages import Gossip, Heartbeat, Items, Message, Sender
from cyme.models.member import Statement
from cyme.models.records import Broker
from cyme.models.records.sync_items import Item, key_of

#: Machines differ, and the figure counts for each of several kinds of messages.
many = settings(deadline=None, max_examples=50, print_blob=True)

#: What fits a pattern is drawn from these: by the pattern itself it takes four times as long.
SAMPLES = (
    *["", "a", "_B.c-9", "x" * 128, "w1", "0" * 32, "7", "25%"],
    *["tcp://host:1", "tcp://[::1]:65535", "tcp://10.0.0.1:7700"],
)


def tuples_of(things, most=3, least=0):
    return st.lists(things, min_size=least, max_size=most).map(tuple)


durations = st.floats(0, 86_400)
moments = st.floats(0, 253_402_300_799)
texts = st.text(max_size=20)
names = st.sampled_from(["a", "_B.c-9", "x" * 128, "w1"])


def _within(type_, limits):
    """Return the values of a type within limits."""
    if type_ is int:
        return st.integers(limits.ge, 2**64 - 1 if limits.le is None else limits.le)
    if type_ is float:
        return st.floats(limits.ge, limits.le)
    if type_ is str and limits.pattern:
        fitting = [each for each in SAMPLES if re.search(limits.pattern, each)]
        return st.sampled_from([each for each in fitting if len(each) <= limits.max_length])
    if type_ is str:
        return texts
    return tuples_of(_values_of(get_args(type_)[0]), max(3, limits.min_length), limits.min_length)


def _values_of(type_):
    """Return what a type of the wire stands for."""
    if type_ in _MADE:
        return _MADE[type_]
    match get_origin(type_):
        case None:
            return st.from_type(type_)
        case each if each is Annotated:
            return _within(*get_args(type_))
        case each if each in (Union, UnionType):
            kind, none = get_args(type_)
            assert none is NoneType
            return st.none() | _values_of(kind)
    return st.tuples(*map(_values_of, get_args(type_)))


def every(row, **special):
    """Return all values of a class whose fields are within the limits of the wire."""
    made = {
        each.name: special[each.name] if each.name in special else _values_of(each.type)
        for each in fields(row.type)
        if each.name in row.names
    }
    _MADE[row.type] = st.builds(row.cls, **made)
    return _MADE[row.type]


_MADE = {rows.TYPES[Sender]: st.builds(Sender, names, st.integers(0, 9), st.integers(0, 2**53 - 1))}
stamps = every(rows.STAMP)
specs = every(rows.SPEC, broker=st.none() | st.builds(Broker, texts))
apps, queues, schedules, instances, status_updates = map(
    every, (rows.APP, rows.QUEUE, rows.SCHEDULE, rows.INSTANCE, rows.STATUS_UPDATE)
)
every(rows.BUILD)
every(rows.COMMAND_RUN)
every(rows.SHIPMENT)
every(rows.CODE)
every(rows.REVISION)
releases = every(rows.RELEASE)
policies = every(rows.POLICY)
every(rows.PROFILE)
statements = _MADE[rows.TYPES[Statement]] = every(rows.STATEMENT)
items: st.SearchStrategy[Item] = st.one_of(
    apps, queues, schedules, instances, releases, policies, status_updates, statements
)
_MADE[rows.ITEM] = items
_MADE[rows.KEY] = items.map(key_of)
gossip_items = every(rows.GOSSIP_ITEM)
_special = {Gossip: {"gossip_items": tuples_of(gossip_items)}, Items: {"items": tuples_of(items)}}
_messages = {row.cls: every(row, **_special.get(row.cls, {})) for row in rows.MESSAGES.values()}
published: st.SearchStrategy[Message] = _messages[Heartbeat] | _messages[Gossip]
directed: st.SearchStrategy[Message] = st.one_of(
    each for cls, each in _messages.items() if cls is not Heartbeat
)
