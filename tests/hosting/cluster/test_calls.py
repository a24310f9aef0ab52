from __future__ import annotations

import traceback
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from enum import Enum
from typing import Any, Literal, NewType

import msgpack
import pytest
from hypothesis import given
from hypothesis import strategies as st

import cyme.branch.hosting.half  # noqa: F401 - it declares all remote calls
from cyme.controller.results import Written
from cyme.errors import Fault, ProtocolError, TooLarge
from cyme.hosting.cluster.codec.calls import VALUE_BYTES_MAX, decode, decode_arguments, encode
from cyme.hosting.cluster.codec.rows import DEPTH_MAX, ELEMENTS_MAX, MEMBERS_MAX
from cyme.hosting.cluster.codec.wire import packed
from cyme.models.access import Caller, Role
from cyme.models.placement import PlannedMove
from cyme.models.records import (
    App,
    BranchId,
    Broker,
    Instance,
    InstanceName,
    Queue,
    Record,
    Stamp,
    WorkerSpec,
)
from cyme.models.status import InstanceState, InstanceStatus
from cyme.models.tasks import TaskOutcome, TaskState
from cyme.peers.remote import CALLS
from tests.hosting.cluster import messages
from tests.hosting.cluster.messages import durations, many, moments, names, texts, tuples_of
from tests.rules import records

SECRET = "hunter2"


class Keep(Enum):
    KEEP = "keep"


KEEP = Keep.KEEP
Given = str | None | Literal[Keep.KEEP]

whole = st.integers(-(2**63), 2**64 - 1)
real = st.floats(-1e15, 1e15)
keys = texts | texts.map("${}".format) | st.just("$Broker")
brokers = st.builds(Broker, texts)
json_like: st.SearchStrategy[object] = st.recursive(
    st.none()
    | st.booleans()
    | whole
    | st.integers(-(2**200), 2**200)
    | real
    | texts
    | st.binary(max_size=9)
    | brokers,
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(keys, inner, max_size=3),
    max_leaves=10,
)
maps = st.dictionaries(keys, json_like, max_size=3)
callers = st.builds(Caller, st.sampled_from(Role).map(lambda it: it.stored), texts)
statuses = st.builds(
    InstanceStatus,
    state=st.sampled_from(InstanceState),
    reason=texts,
    pids=tuples_of(whole),
    restarts=whole,
    since=moments,
    is_blocked=st.booleans(),
)

#: Types of which calls are made, and what is of them.
TYPES: list[tuple[Any, st.SearchStrategy[Any]]] = [
    (None, st.none()),
    (bool, st.booleans()),
    (int, whole),
    (float, real),
    (str, texts),
    (bytes, st.binary()),
    (object, json_like),
    (Mapping[str, object], maps),
    (dict[str, int], st.dictionaries(keys, whole)),
    (list[str], st.lists(texts)),
    (Sequence[int], st.lists(whole)),
    (tuple[str, ...], tuples_of(texts)),
    (tuple[int, str | None], st.tuples(whole, st.none() | texts)),
    (tuple[()], st.just(())),
    (BranchId, names),
    (Role, st.sampled_from(Role).map(lambda it: it.stored)),
    (InstanceState, st.sampled_from(InstanceState)),
    (Keep, st.just(KEEP)),
    (Given, st.none() | texts | st.just("keep") | st.just(KEEP)),
    (Literal["a", 1, None], st.sampled_from(["a", 1, None])),
    (int | str | None, st.none() | whole | texts),
    (bool | int, st.booleans() | whole),
    (list[tuple[str, Caller]], st.lists(st.tuples(texts, callers), max_size=3)),
    (Broker, brokers),
    (Stamp, messages.stamps),
    (WorkerSpec, messages.specs),
    (App, messages.apps),
    (Queue, messages.queues),
    (Instance, messages.instances),
    (Record, messages.apps | messages.queues | messages.instances),
    (tuple[App | Queue, ...], tuples_of(messages.apps | messages.queues)),
    (Caller, callers),
    (InstanceStatus, statuses),
    (tuple[InstanceStatus, float], st.tuples(statuses, durations)),
    (Written[Instance], st.builds(Written, messages.instances, st.booleans(), st.booleans())),
    (Written[Queue], st.builds(Written, messages.queues, st.booleans(), st.booleans())),
]
IDS = [str(getattr(type_, "__name__", type_)) for type_, _ in TYPES]


@pytest.mark.parametrize(("type_", "values"), TYPES, ids=IDS)
@many
@given(data=st.data())
def test_a_value_arrives_as_it_was(type_, values, data):
    value = data.draw(values)
    arrived = decode(encode(value), type_)
    assert arrived == value
    assert type(arrived) is type(value)


def test_every_call_can_be_made():
    for call in CALLS.values():
        for type_ in (*call.arguments.values(), call.returns):
            with pytest.raises(ProtocolError):
                decode(b"\xc1", type_)


def test_arguments_are_those_that_are_known_and_needed():
    types = {"name": str, "if_match": int | None}
    assert decode_arguments(encode({"name": "w1"}), types, {"name"}) == {"name": "w1"}
    for arguments in (
        {"if_match": 1},
        {"name": "w1", "force": True},
        {"name": 1},
        ["name"],
        {"$": 1},
    ):
        with pytest.raises(ProtocolError):
            decode_arguments(encode(arguments), types, {"name"})
    with pytest.raises(ProtocolError):
        decode_arguments(packed({"$Caller": {"name": "w1"}}), types, {"name"})


def test_roles_keep_their_numbers_and_support_travels_as_a_viewer():
    assert [decode(encode(each), int) for each in Role] == [1, 1, 2, 3]


class Colour(Enum):
    RED = "red"


@dataclass(frozen=True)
class Other:
    name: str


UserId = NewType("UserId", str)


@pytest.mark.parametrize(
    ("value", "type_"),
    [
        (1, str),
        ("1", int),
        (True, int),
        (1, bool),
        (None, str),
        (0, None),
        ("x", bytes),
        (b"x", str),
        ("x", float),
        (True, float),
        (float("nan"), float),
        (float("inf"), float),
        ("running!", InstanceState),
        (1, InstanceState),
        (5, Role),
        (True, Role),
        ("ADMIN", Role),
        (Colour.RED, Keep),
        ("red", Colour),
        ("b", Literal["a", 1]),
        (True, Literal["a", 1]),
        (1.0, int | str),
        ([1, "2"], list[int]),
        ("12", list[str]),
        ({"a": "b"}, dict[str, int]),
        ([["a", 1]], dict[str, int]),
        ([1], tuple[int, int]),
        ([1, 2, 3], tuple[int, int]),
        (1, UserId),
        (Other("x"), Caller),
        (Other("x"), Mapping[str, object]),
        (Other("x"), object),
        ([{"x": Other("x")}], object),
        (KEEP, object),
        (records.app(), object),
        (records.app(), Queue),
        (records.app(), Queue | Instance | None),
        ({"role": 3, "name": "x"}, Caller),
        (Caller(Role.ADMIN, None), Caller),
        (Written(records.app(), created=True, changed=True), Written[Instance]),
        (records.app("a b"), App),
        (records.instance("-"), Written[Instance]),
    ],
)
def test_a_value_of_another_type_is_refused(value, type_):
    with pytest.raises(ProtocolError):
        decode(encode(value), type_)


@pytest.mark.parametrize(
    ("plain", "type_"),
    [
        ({"$Broker": {"url": "x"}, "more": 1}, object),
        ({"$Broker": {"url": 1}}, object),
        ({"$Broker": "x"}, object),
        ({"$Broker": {}}, object),
        ({"$": 1}, object),
        ({"$Caller": {"role": 1}}, Caller),
        ({"$Caller": {"role": 1, "name": "x"}, "more": 1}, Caller),
        ({"$Caller": ["x"]}, Caller),
        ({"$App": {}}, App),
        ({"$App": []}, App),
        ({b"x": 1}, object),
        ({b"x": 1}, dict[str, int]),
    ],
)
def test_what_nobody_encodes_is_refused(plain, type_):
    with pytest.raises(ProtocolError):
        decode(packed(plain), type_)


def test_fields_that_are_not_known_are_ignored_and_missing_ones_have_their_defaults():
    later = {"$InstanceStatus": {"state": "running", "reason": "it answers", "more": [{}]}}
    assert decode(packed(later), InstanceStatus) == InstanceStatus(
        state=InstanceState.RUNNING, reason="it answers"
    )


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("Move", PlannedMove(InstanceName("w1"), BranchId("branch1"), BranchId("branch2"))),
        ("Outcome", TaskOutcome(state=TaskState.SUCCESS, result=42)),
    ],
)
def test_a_class_that_was_renamed_has_its_old_name_between_branches(name, value):
    sent = encode(value)
    assert msgpack.unpackb(sent).keys() == {f"${name}"}
    assert decode(sent, type(value)) == value


@pytest.mark.parametrize("value", [Colour, Other, object(), {1: 2}, {None: 1}, {1, 2}, 1j, Fault])
def test_what_has_no_form_cannot_be_encoded(value):
    with pytest.raises(TypeError, match="cannot be sent"):
        encode(value)
    with pytest.raises(TypeError, match="cannot be sent"):
        encode({"deep": [value]})


@pytest.mark.parametrize(
    "type_", [complex, set[int], dict[int, str], list["int | complex"], Any | set]
)
def test_types_that_no_call_uses_cannot_be_expected(type_):
    with pytest.raises(TypeError):
        decode(encode(None), type_)


def nested(levels):
    value = 1
    for _ in range(levels):
        value = [value]
    return value


def test_a_value_has_room_in_a_message():
    largest = b"x" * (VALUE_BYTES_MAX - 5)
    assert decode(encode(largest), bytes) == largest
    with pytest.raises(TooLarge, match=f"the limit is {VALUE_BYTES_MAX}. Ask for less"):
        encode(largest + b"x")
    with pytest.raises(ProtocolError):
        decode(packed(largest + b"x"), bytes)


@pytest.mark.parametrize(
    "value",
    [
        nested(DEPTH_MAX + 1),
        nested(5_000),
        [0] * (MEMBERS_MAX + 1),
        dict.fromkeys(map(str, range(MEMBERS_MAX + 1))),
        [[0] * 9_000] * (ELEMENTS_MAX // 9_000 + 1),
        [Caller(Role.ADMIN, "x" * VALUE_BYTES_MAX)],
    ],
    ids=["deep", "very deep", "list", "map", "elements", "text"],
)
def test_what_nobody_would_take_is_not_encoded(value):
    with pytest.raises(TooLarge):
        encode(value)


@many
@given(st.binary(max_size=200), st.sampled_from([type_ for type_, _ in TYPES]))
def test_any_bytes_are_a_value_or_a_protocol_error(data, type_):
    with suppress(ProtocolError):
        decode(data, type_)


def test_no_fault_reveals_the_content():
    broker = Broker(f"redis://:{SECRET}@127.0.0.1")
    spec = WorkerSpec(broker=broker, env=(("TOKEN", SECRET),), pool=5)
    for value, type_ in (
        (broker, str),
        ({"broker": broker, SECRET: spec}, object),
        (records.app(name=SECRET + " "), App),
        (spec, WorkerSpec),
        ({SECRET: SECRET}, Caller),
        (SECRET, InstanceState),
    ):
        with pytest.raises(ProtocolError) as caught:
            decode(encode(value), type_)
        assert SECRET not in "".join(traceback.format_exception(caught.value))
    with pytest.raises(TypeError) as refused:
        encode({SECRET: {SECRET, spec}})
    assert SECRET not in str(refused.value)
