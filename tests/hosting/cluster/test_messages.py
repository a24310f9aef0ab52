from contextlib import suppress

import msgpack
import pytest

from cyme.errors import InvalidRequest, ProtocolError
from cyme.hosting.cluster.codec import calls, messages
from cyme.hosting.cluster.codec.rows import converted
from cyme.hosting.cluster.codec.wire import unpack
from cyme.hosting.cluster.protocol.messages import (
    GOSSIP_ITEMS_MAX,
    ITEMS_MAX,
    STATEMENTS_MAX,
    SUMMARIES_MAX,
    Answer,
    Buckets,
    Digest,
    Gossip,
    GossipItem,
    Heartbeat,
    Hello,
    Items,
    Ping,
    Summaries,
    Welcome,
)
from cyme.models.access import Caller, Role
from cyme.models.branches import BranchState
from cyme.models.names import check_name
from cyme.models.records import AppName, BranchId, InstanceName, ScheduleName
from cyme.models.records.sync_items import ALL_BUCKETS, BUCKETS
from cyme.values import replace
from tests.hosting.cluster.samples import (
    BEAT,
    CALL,
    GOSSIP_ITEM,
    PROFILE,
    SECRET,
    SENDER,
    STATEMENT,
    STATUS_UPDATE,
    TAG,
    body,
    changed,
    frames_of,
    items,
    only_whole,
    paths_in,
    read,
)
from tests.rules import records
from tests.rules.cluster import known

ORDER = {
    "Heartbeat": "sender head digest lag_ms wall_ms newer_digest release_digest extra_digest",
    "Gossip": "sender number gossip_items",
    "Hello": "sender profile checked",
    "Welcome": "sender admitted statements",
    "Ping": "sender number target about",
    "Pong": "sender number about is_stale",
    "PingRequest": "sender number about",
    "Digest": "sender digest ages_s newer_digest release_digest extra_digest",
    "Buckets": "sender digests newer_digests release_digests extra_digests",
    "Summaries": "sender buckets summaries",
    "Items": "sender items wanted",
    "Call": "sender id method arguments budget_s hops target target_boot",
    "Answer": "sender id ok value",
    "App": "name spec stamp version created_at updated_at deleted paused_queues follows_beat",
    "Queue": (
        "app name exchange exchange_type routing_key options stamp version created_at "
        "updated_at deleted"
    ),
    "Schedule": (
        "app name task arguments queue priority expires_s cron every_s solar at timezone missed "
        "overlap is_enabled since earlier source message stamp version created_at updated_at "
        "deleted"
    ),
    "Instance": (
        "name app home owner epoch generation stamp version spec queues pinned created_at "
        "updated_at deleted"
    ),
    "Release": (
        "app name kind by before after app_created_at app_stamp is_declared undoes gate at_a_time "
        "watch_s start_timeout_s state reason is_in_place first reached excused tried has_passed "
        "taken_back_by hung stamp version created_at updated_at deleted trial waived "
        "warnings waits_for known_findings behind shipment is_strict doubts unseen failed_once "
        "recovered restores label added_tasks removed_tasks"
    ),
    "Policy": "app name content app_created_at stamp version created_at updated_at deleted",
    "Revision": "spec code links deployed restarted",
    "Shipment": "commit has_changes builds before",
    "Build": "branch state detail log",
    "CommandRun": "command branch state detail output skipped",
    "DeployedCode": "names targets digest",
    "StatusUpdate": (
        "instance branch epoch boot seq state reason pids restarts since change is_blocked crashes"
    ),
    "Statement": "branch boot incarnation state by profile has_stopped_workers gone_s",
    "Farewell": "sender nonce",
    "Profile": (
        "calls_at heartbeats_at nonce protocol url port loglevel logfile numc "
        "sup_interval_s instances_max version labels drained"
    ),
    "WorkerSpec": (
        "broker result_backend pool min_concurrency max_concurrency arguments extra_config "
        "is_enabled celery_app workdir python env labels stop_timeout show_arguments restart_order"
        " max_memory preload disabled_additions unset_env operator_urls worker_command bundle"
        " masked_keys default_concurrency links"
    ),
    "Stamp": "time_ms counter origin",
}


def test_the_order_of_fields_on_the_wire_is_for_ever():
    rows = [*messages.MESSAGES.values(), *messages.LETTERS.values()]
    rows += [messages.PROFILE, messages.SPEC, messages.REVISION, messages.CODE, messages.STAMP]
    rows += [messages.SHIPMENT, messages.BUILD, messages.COMMAND_RUN]
    assert {row.cls.__name__: " ".join(row.names) for row in rows} == ORDER


ODDLY_NAMED = (
    replace(known.instance("w"), queues=("plain", "mail:high")),
    replace(known.app("b"), paused_queues=("x" * 129,)),
    replace(known.schedule("s"), queue="dq.w"),
)


def test_what_has_no_row_cannot_be_part_of_a_message():
    for stranger in (object(), Caller(Role.ADMIN, "x"), BranchState):
        with pytest.raises(TypeError, match="cannot be part of a message"):
            messages.plain(stranger)


KEY = ("instance", "w1")


def _takes(type_, plain):
    with suppress(ProtocolError):
        return converted(plain, type_) == plain
    return False


@pytest.mark.parametrize(
    ("kind", "type_"),
    [
        ("app", messages.TYPES[AppName]),
        ("branch", messages.TYPES[BranchId]),
        ("instance", messages.TYPES[InstanceName]),
        ("queue", messages.QUEUE.type.__annotations__["name"]),
        ("schedule", messages.TYPES[ScheduleName]),
    ],
)
def test_names_are_those_that_may_be_given(kind, type_):
    some = ["", "a b", "-x", ".x", "a\n", "ä", "x" * 129, "a/b", "b1", "_B.c-9", "x" * 128]
    for name in [*some, "ping", "pings", "dq.w1", "dqw1", "take-over"]:
        try:
            assert _takes(type_, check_name(kind, name))
        except InvalidRequest:
            assert not _takes(type_, name)


def test_endpoints_are_of_tcp_and_name_one_host():
    type_ = messages.PROFILE.type.__annotations__["calls_at"]
    for endpoint in ("tcp://host:5", "tcp://[::1]:65535", "tcp://10.0.0.1:1"):
        assert _takes(type_, endpoint)
    for other in (
        "",
        "tcp://host",
        "tcp://host:5\n",
        "tcp://*:5",
        "tcp://a;tcp://b:5",
        "ipc:///x:5",
    ):
        assert not _takes(type_, other)


GOSSIP = Gossip(sender=SENDER, number=1, gossip_items=(GOSSIP_ITEM,))


@pytest.mark.parametrize(
    "message",
    [
        BEAT,
        CALL,
        GOSSIP,
        Hello(sender=SENDER, profile=PROFILE, checked=True),
        Welcome(sender=SENDER, admitted=True, statements=(STATEMENT,)),
        Ping(sender=SENDER, number=1, target="b2", about=STATEMENT),
        Digest(sender=SENDER, digest=1, ages_s=(("b2", 1.0),)),
        Buckets(sender=SENDER, digests=(1,) * BUCKETS),
        Summaries(sender=SENDER, buckets=(1,), summaries=((KEY, 1),)),
        Answer(sender=SENDER, id="0" * 32, ok=True, value=b""),
        items(records.app(), records.queue(), records.instance(), STATUS_UPDATE, wanted=(KEY,)),
    ],
    ids=lambda message: type(message).__name__,
)
def test_every_field_takes_its_own_values_and_a_fault_reveals_none(message):
    published = isinstance(message, Heartbeat)
    assert read(message, published=published) == message
    strange = [SECRET, [SECRET], SECRET.encode(), None, True, -1, 2**60, float("nan"), []]
    plain = body(message)
    for path in paths_in(plain):
        for value in strange:
            only_whole(frames_of(message, changed(plain, path, value)), published)
        frames = frames_of(message, changed(plain, path, {SECRET: SECRET}))
        with pytest.raises(ProtocolError):
            pytest.fail(f"{path} became {unpack(frames, cluster=TAG, published=published)}")


#: Where the spec of an app stands.
SPEC_PATH = (1, 0, 1, 1)
APP_PATH = (1, 0, 1)


def test_an_older_branch_leaves_out_what_was_appended():
    app = records.app()
    appended = {"stop_timeout": 30.0, "show_arguments": True, "restart_order": "stop-first"}
    appended |= {"max_memory": 2**33, "preload": True, "disabled_additions": ("limits",)}
    appended |= {"unset_env": ("DEBUG",), "operator_urls": ("redis://r",), "worker_command": "a"}
    appended |= {"bundle": "b", "masked_keys": "iban", "default_concurrency": 4}
    appended |= {"links": (("Logs", "https://logs/{id}"),)}
    spec = replace(app.spec, **appended)
    sent = items(replace(app, spec=spec, paused_queues=("orders",)))
    known = body(sent)[1][0][1][1][: -len(appended)]
    plain = changed(body(sent), SPEC_PATH, known)
    plain = changed(plain, APP_PATH, plain[1][0][1][:-2])
    assert unpack(frames_of(sent, plain), cluster=TAG, published=False) == items(app)


def extended(message, path, *more):
    """Return the body of a message as a later version writes it, with more fields in one row."""
    row = plain = body(message)
    for index in path:
        row = row[index]
    return changed(plain, path, [*row, *more])


@pytest.mark.parametrize(
    ("record", "path"),
    [
        *((each, ()) for each in (records.app(), records.queue("q"), known.instance("w"))),
        *((each, ()) for each in (known.schedule("s"), known.release())),
        (records.app(), (1,)),
        (known.instance("w"), (8,)),
        (known.release(), (5,)),
        (known.release(), (5, 0)),
    ],
)
def test_the_fields_of_a_later_version_are_passed_on_in_their_positions(record, path):
    sent, path = items(record), (*APP_PATH, *path)
    later = extended(sent, path, None, [["a", b"\xff"]], False, {"x": 1.5})
    received = unpack(frames_of(sent, later), cluster=TAG, published=False)
    assert body(received) == later
    (kept,) = received.items
    assert calls.decode(calls.encode(kept), type(kept)) == kept
    assert unpack(frames_of(sent, extended(sent, path, None)), cluster=TAG, published=False) == sent


@pytest.mark.parametrize(
    "value", ["x" * 70_000, [0] * 10_001, {1: 2}, msgpack.ExtType(1, b"x")], ids=type
)
def test_an_unknown_field_that_could_not_be_sent_on_is_refused(value):
    sent = items(records.app())
    with pytest.raises(ProtocolError, match="unknown field"):
        unpack(frames_of(sent, extended(sent, SPEC_PATH, value)), cluster=TAG, published=False)


@pytest.mark.parametrize(
    ("message", "path", "appended"),
    [
        (BEAT, (), 4),
        (items(STATUS_UPDATE), (1, 0, 1), 3),
        (items(STATEMENT), (1, 0, 1, 5), 0),
        (items(records.app()), SPEC_PATH, 13),
    ],
)
def test_no_field_may_be_missing_but_those_that_older_branches_leave_out(message, path, appended):
    row = body(message)
    for index in path:
        row = row[index]
    for fields in range(len(row) - appended):
        plain = changed(body(message), path, row[:fields])
        with pytest.raises(ProtocolError):
            unpack(frames_of(message, plain), cluster=TAG, published=message is BEAT)


@pytest.mark.parametrize(
    ("most", "message_of"),
    [
        (
            GOSSIP_ITEMS_MAX,
            lambda n: Gossip(sender=SENDER, number=1, gossip_items=(GOSSIP_ITEM,) * n),
        ),
        (ITEMS_MAX, lambda n: Items(sender=SENDER, items=(STATUS_UPDATE,) * n)),
        (SUMMARIES_MAX, lambda n: Items(sender=SENDER, items=(), wanted=(KEY,) * n)),
        (SUMMARIES_MAX, lambda n: Summaries(sender=SENDER, buckets=(), summaries=((KEY, 1),) * n)),
        (ALL_BUCKETS, lambda n: Summaries(sender=SENDER, buckets=(1,) * n, summaries=())),
        (
            STATEMENTS_MAX,
            lambda n: Welcome(sender=SENDER, admitted=True, statements=(STATEMENT,) * n),
        ),
        (
            STATEMENTS_MAX,
            lambda n: Digest(sender=SENDER, digest=1, ages_s=(("b", 1.0),) * n),
        ),
    ],
    ids=["rumours", "items", "wanted", "summaries", "buckets", "statements", "ages"],
)
def test_a_message_holds_so_much_and_no_more(most, message_of):
    assert read(message_of(most)) == message_of(most)
    with pytest.raises(ProtocolError):
        read(message_of(most + 1))


def test_items_are_sent_in_one_field_and_read_from_those_that_0_7_fills():
    kinds = [known.app("a"), known.schedule("s"), known.instance("w"), known.release()]
    gossip_items = tuple(GossipItem("b", 1, number, item) for number, item in enumerate(kinds))
    gossip = Gossip(sender=SENDER, number=1, gossip_items=gossip_items)
    sender, number, sent = body(gossip)
    of_0_7 = frames_of(gossip, [sender, number, *([each] for each in sent)])
    assert unpack(of_0_7, cluster=TAG, published=True) == gossip

    message = items(*kinds)
    sender, sent, wanted = body(message)
    of_0_7 = frames_of(message, [sender, sent[:2], wanted, sent[2:]])
    assert unpack(of_0_7, cluster=TAG, published=False) == message
