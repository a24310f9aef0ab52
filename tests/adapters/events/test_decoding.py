import base64
import contextlib
import json
from functools import partial

import msgpack
import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from cyme.base.text.arguments import VALUE_CHARS_MAX, ArgumentMask
from cyme.brokers.events.decoding import BATCH_MAX, ENVELOPE, MESSAGE_BYTES_MAX
from cyme.brokers.events.own_states import own_state
from cyme.models.task_events import (
    EXPIRED,
    TRACEBACK_CHARS_MAX,
    TaskEvent,
    TaskEventKind,
    Usage,
    WorkerEvent,
)
from cyme.watching.values.event_gate import EventGate
from cyme.worker_protocol.cancelled_ids import tombstone_of
from cyme.worker_protocol.commands import RETURNED_EVENT, TYPES_AT_BROKER
from tests.support.events import events_in

NOW = 1_800_000_000.0
RECEIVED = {
    "type": "task-received",
    "uuid": "u1",
    "name": "proj.add",
    "hostname": "w1@b1",
    "timestamp": NOW - 1,
    "args": "('hush',)",
    "kwargs": "{}",
    "retries": 2,
    "eta": None,
    "utcoffset": 0,
    "clock": 7,
    "pid": 4711,
}


def events_of(*events, now=NOW):
    body = json.dumps(events if len(events) != 1 else events[0])
    return EventGate(lambda _: ArgumentMask()).passed(events_in(body, "application/json", now))


def test_an_event_is_read_without_what_the_task_was_called_with():
    (event,) = events_of(RECEIVED)
    assert event == TaskEvent(
        TaskEventKind.RECEIVED,
        "u1",
        "w1@b1",
        NOW - 1,
        name="proj.add",
        retries=2,
        pid=4711,
        clock=7,
    )
    assert "hush" not in repr(event)


@pytest.mark.parametrize(
    ("statement", "worker_id", "release"),
    [
        (["a1", "shop", "jobs", "v2", ["mail"]], "w1@b1#a1", "v2"),
        (["a1", "shop", "jobs", "v2", ["mail"], "of a later version"], "w1@b1#a1", "v2"),
        (["a1"], "w1@b1#7", ""),
        (None, "w1@b1#7", ""),
    ],
)
def test_the_statement_of_a_message_holds_for_all_its_events(statement, worker_id, release):
    event = RECEIVED | {"pid": 7}
    events = events_in(json.dumps([event | {"cyme_statement": statement}, event]), None, NOW)
    assert [(it.worker_id, it.statement.release) for it in events] == [(worker_id, release)] * 2


def test_the_app_of_a_message_is_known_before_its_arguments_are_read():
    apps = {}
    body = json.dumps([RECEIVED | {"cyme_statement": ["", "shop", "", "", []]}, RECEIVED])
    events = events_in(body, None, NOW, lambda node: node in apps, note_app=apps.__setitem__)
    assert (apps, [each.unmasked.args for each in events]) == (
        {"w1@b1#4711": "shop"},
        ["('hush',)"] * 2,
    )


@pytest.mark.parametrize(
    ("sent", "usage"),
    [
        ([1500, 2, -3, 99], Usage(0.0015, 2048, -3072)),
        ([0, None, None], Usage(0.0)),
        ([-1, 2**63, -(2**62)], Usage()),
    ],
)
def test_the_usage_of_a_run_is_read_as_far_as_it_is_possible(sent, usage):
    (event,) = events_of({"type": "task-failed", "uuid": "u1", "cyme_usage": sent})
    assert event.usage == usage


def test_a_batch_is_all_its_events_in_order():
    success = {"type": "task-succeeded", "uuid": "u1", "hostname": "w1@b1", "runtime": 0.5}
    _, second = events_of(RECEIVED, {**success, "result": "'hush'"})
    assert second == TaskEvent(TaskEventKind.SUCCEEDED, "u1", "w1@b1", NOW, runtime_s=0.5)
    assert len(events_of(*[RECEIVED] * (BATCH_MAX + 10))) == BATCH_MAX


@pytest.mark.parametrize("body", [RECEIVED, [RECEIVED, RECEIVED]])
def test_msgpack_is_read_as_well(body):
    packed = msgspec.msgpack.encode(body)
    events = events_in(memoryview(packed), "application/x-msgpack", NOW)
    assert events == events_in(json.dumps(body).encode(), None, NOW)
    assert len(events) == (2 if isinstance(body, list) else 1)


def test_a_worker_reports_itself():
    life = {"hostname": "w1@b1", "timestamp": NOW, "active": 3, "freq": 60}
    for kind, online in (("online", True), ("heartbeat", True), ("offline", False)):
        (event,) = events_of({"type": f"worker-{kind}", **life})
        assert event == WorkerEvent("w1@b1", NOW, online, 3, 60.0, is_start=kind == "online")
    (event,) = events_of({"type": "worker-heartbeat", **life, "release": "1.4"})
    assert event.release == "1.4"
    assert events_of({"type": "worker-heartbeat"}) == []


@pytest.mark.parametrize("name", ["cyme.tasks.webhook", "proj.add"])
def test_only_of_a_queued_url_it_is_reported_what_it_is(name):
    kwargs = repr({"method": "GET", "url": "http://me:hush@host/path?token=hush"})
    (event,) = events_of({**RECEIVED, "name": name, "kwargs": kwargs})
    assert event.url == ("http://host/path" if name == "cyme.tasks.webhook" else "")
    (odd,) = events_of({**RECEIVED, "name": name, "kwargs": {"url": "http://h/"}})
    assert odd.url == ""
    queued = json.dumps({**RECEIVED, "name": "cyme.tasks.webhook", "kwargs": kwargs})
    assert "hush" not in repr(events_in(queued, None, NOW, lambda _: True))


def test_arguments_are_read_where_somebody_may_see_them():
    sent = json.dumps({**RECEIVED, "args": "(1,)", "kwargs": repr({"x": "y" * 9_999})})
    (event,) = events_in(sent, None, NOW, lambda worker: worker == "w1@b1#4711")
    assert event.unmasked.args == "(1,)"
    assert event.unmasked.kwargs.startswith("{'x': 'yyy")
    assert len(event.unmasked.kwargs) == VALUE_CHARS_MAX
    assert (event.args, event.kwargs) == ("", ""), "only the gate fills these"
    (hidden,) = events_in(sent, None, NOW, lambda worker: worker == "w1@b1#1")
    assert hidden.unmasked is None


def test_a_task_reports_what_it_belongs_to():
    (event,) = events_of({**RECEIVED, "root_id": "r", "parent_id": "p"})
    assert (event.root, event.parent) == ("r", "p")
    (alone,) = events_of({**RECEIVED, "root_id": "u1", "parent_id": None})
    assert (alone.root, alone.parent) == ("", "")


def test_tasks_with_a_parent_show_whether_they_have_the_same_arguments():
    child = {**RECEIVED, "parent_id": "p"}
    first, same, other = events_of(child, {**child, "uuid": "u2"}, {**child, "args": "(2,)"})
    assert first.call == same.call != other.call


def test_of_a_failure_the_frames_are_kept():
    frames = 'Traceback (most recent call last):\n  File "a.py", line 1, in f\n    g()'
    failed = {"type": "task-failed", "uuid": "u1", "hostname": "w1@b1", "exception": "E('x')"}
    (event,) = events_of({**failed, "traceback": f"{frames}\nE: x\nand more\n"})
    assert event.traceback == frames
    (long,) = events_of({**failed, "traceback": "  in f\n" * 9_999})
    assert TRACEBACK_CHARS_MAX - 100 < len(long.traceback) <= TRACEBACK_CHARS_MAX


def test_a_task_whose_process_was_killed_failed_with_that():
    why = "Worker exited prematurely: signal 9 (SIGKILL) Job: 0."
    sent = {"type": "task-failed", "uuid": "u1", "exception": "ExceptionWithTraceback()"}
    lost = f"Traceback:\n  File\nbilliard.exceptions.WorkerLostError: {why}\n"
    for traceback, exception in ((lost, f"WorkerLostError({why!r})"), ("", sent["exception"])):
        (event,) = events_of({**sent, "traceback": traceback})
        assert event.exception == exception


@pytest.mark.parametrize("when", ["10", "0.5", "None", "datetime.datetime(2030, 1, 2, 3, 4)"])
@pytest.mark.parametrize("exception", ["None", "OSError(5, 'a, b')"])
def test_a_retry_has_the_same_exception_in_every_pool(exception, when):
    for sent in (exception, f"Retry(Retry(...), {exception}, {when})"):
        (event,) = events_of({"type": "task-retried", "uuid": "u1", "exception": sent})
        assert event.exception == exception


def test_an_event_that_a_task_has_invented_is_a_state_of_its_own():
    sent = {"type": "task-progress", "uuid": "u1", "hostname": "w1@b1", "pid": 9, "done": 3}
    (event,) = events_in(json.dumps(sent), None, NOW)
    own = event.own_state
    assert (own.uuid, own.state, own.unmasked.result) == ("u1", "PROGRESS", "{'done': 3}")
    assert (event.node, event.pid) == ("w1@b1", None), "the pid is not that of a worker"


def test_what_is_not_known_or_makes_no_sense_is_left_out():
    for odd in ({"type": "task-<b>"}, {"type": "proj-thing"}, {"uuid": ""}, {"uuid": "u" * 256}):
        assert events_of({**RECEIVED, **odd}) == []
    (event,) = events_of({**RECEIVED, "runtime": -1, "retries": -7, "timestamp": 1e300})
    assert (event.runtime_s, event.retries, event.at) == (None, 0, NOW)
    long = dict.fromkeys(("name", "queue", "exception", "hostname"), "x" * 10_000)
    (event,) = events_of({**RECEIVED, **long})
    assert max(map(len, (event.name, event.queue, event.exception, event.node))) <= 512


def test_the_envelope_of_kombu_is_opened():
    body = json.dumps([RECEIVED]).encode()
    plain = {"body": body.decode(), "content-type": "application/json", "properties": {}}
    coded = {
        "body": base64.b64encode(body).decode(),
        "content-encoding": "utf-8",
        "content-type": "application/json",
        "headers": {"hostname": "w1@b1"},
        "properties": {"body_encoding": "base64", "delivery_mode": 1},
    }
    for envelope in (plain, coded):
        assert events_in(json.dumps(envelope).encode(), ENVELOPE, NOW) == events_of(RECEIVED)


@pytest.mark.parametrize(
    ("body", "content_type"),
    [
        ('{"type":"task-sent","uuid":"u","x":' + "[" * 9_999 + "]" * 9_999 + "}", None),
        ('[{"type":"task-sent","x":' + "[" * 9_999, None),
        (b"\x81\xa1x" + b"\x91" * 9_999 + b"\x01", "application/x-msgpack"),
        (
            '{"type":"task-sent","uuid":"u","name":"cyme.tasks.webhook","kwargs":'
            + ('{"x":' * 9_999 + "1" + "}" * 9_999 + "}"),
            None,
        ),
        (None, None),
        (10**12, None),
        ({"type": "task-sent"}, None),
        ("[" + " " * MESSAGE_BYTES_MAX + "]", None),
    ],
    ids=["deep", "deep batch", "deep msgpack", "deep kwargs", "none", "number", "map", "large"],
)
def test_a_message_that_is_made_to_do_harm_is_a_value_error(body, content_type):
    with pytest.raises(ValueError, match=r"a message|malformed"):
        events_in(body, content_type, NOW)


def test_an_envelope_that_is_made_to_do_harm_is_a_value_error():
    for data in (b'{"x":' * 9_999, b'{"body":"' + b" " * 2 * MESSAGE_BYTES_MAX + b'"}'):
        with pytest.raises(ValueError, match="a message"):
            events_in(data, ENVELOPE, NOW)


@given(
    st.binary() | st.text(), st.sampled_from([None, "application/json", "application/x-msgpack"])
)
def test_whatever_comes_is_events_or_a_value_error(body, content_type):
    data = body if isinstance(body, bytes) else body.encode()
    for read in (
        partial(events_in, body, content_type, NOW),
        partial(events_in, data, ENVELOPE, NOW),
    ):
        with contextlib.suppress(ValueError):
            assert isinstance(read(), list)


@given(st.dictionaries(st.sampled_from(list(RECEIVED)), st.none() | st.integers() | st.text()))
def test_whatever_an_event_contains_it_is_one_or_a_value_error(changes):
    try:
        events = events_of({**RECEIVED, **changes})
    except ValueError:
        return
    assert len(events) <= 1


@pytest.mark.parametrize(
    "who",
    [{"hostname": "w2@b2", "worker": "w1@b1"}, {"hostname": "w1@b1"}],
    ids=["from the next worker", "from the branch"],
)
def test_a_return_names_the_dead_worker(who):
    returned = {"type": "task-returned", "uuid": "u1", "reason": "ended", "deaths": 2}
    (event,) = events_of({**returned, **who})
    assert (event.kind, event.deaths) == (TaskEventKind.REQUEUED, 2)
    assert event.returned == "the worker w1@b1 ended"


@pytest.mark.parametrize(("earlier", "at_broker"), TYPES_AT_BROKER.items())
def test_an_event_of_cyme_reads_the_same_under_both_of_its_types(earlier, at_broker):
    fields = {"uuid": "u1", "hostname": "w1@b1", "reason": "ended"}
    (event,) = events_of({"type": at_broker, **fields})
    assert [event] == events_of({"type": earlier, **fields})


def test_a_private_event_reads_as_one_of_its_own_type():
    repeated = {**RECEIVED, "type": "cyme-private", "cyme_type": "task-received"}
    (event,) = events_of(repeated)
    assert [event] == events_of(RECEIVED)


def test_the_copy_of_a_receipt_is_left_out_and_a_repeated_one_is_marked():
    marked = ({**RECEIVED, "cyme_receipt": each} for each in ("", "copied", "repeated"))
    assert [each.is_repeated for each in events_of(*marked)] == [False, True]


def test_a_worker_reports_only_tombstones_as_freed():
    entries = [[tombstone_of("sync"), 17_001], ["an id", 17_000], [tombstone_of("odd"), -1]]
    (event,) = events_of({"type": "cyme-freed", "hostname": "w1@b1", "cyme_tombstones": entries})
    assert event.tombstones == ((tombstone_of("sync"), 17.001),)


def packed(events):
    return msgpack.packb(events, unicode_errors="surrogatepass")


@pytest.mark.parametrize("odd", [chr(0xD83D), chr(0xDC80), chr(0)], ids=ascii)
@pytest.mark.parametrize("field", ["uuid", "name", "hostname", "exception", "args", "result"])
@pytest.mark.parametrize(("write", "kind"), [(json.dumps, None), (packed, "application/x-msgpack")])
def test_odd_text_is_replaced_and_costs_no_event(field, odd, write, kind):
    batch = [RECEIVED, {**RECEIVED, field: f"a{odd}"}, RECEIVED]
    first, kept, last = events_in(write(batch), kind, NOW, lambda _: True)
    assert first == last
    text = msgspec.json.encode(kept).decode()
    assert ("a\ufffd" in text, "\\u0000" in text) == (field != "result", False)


def test_an_odd_name_of_a_worker_in_the_envelope_costs_no_event():
    envelope = {"body": json.dumps(RECEIVED), "headers": {"hostname": "w\udc80"}}
    assert events_in(json.dumps(envelope).encode(), ENVELOPE, NOW) == events_of(RECEIVED)


def test_a_wrong_field_costs_only_itself_and_what_is_no_event_is_counted():
    wrong = {**RECEIVED, "retries": "two", "runtime": float("nan"), "uuid": 12}
    chosen = {"__type__": "uuid", "__value__": {"hex": "0" * 32}}
    batch = [RECEIVED, 5, wrong, {"type": None}, {**RECEIVED, "uuid": chosen}]
    unreadable = []
    events = events_in(json.dumps(batch), None, NOW, on_unreadable=unreadable.append)
    assert [(each.uuid, each.name, each.retries) for each in events] == [
        ("u1", "proj.add", 2),
        ("12", "proj.add", None),
        ("00000000-0000-0000-0000-000000000000", "proj.add", 2),
    ]
    assert unreadable == [2]


def test_a_heartbeat_has_the_workers_count_and_clock():
    (event,) = events_of({"type": "worker-heartbeat", "hostname": "w", "processed": 4, "clock": 9})
    assert (event.started, event.clock) == (4, 9)


def test_a_failure_is_expected_only_if_its_worker_reports_that():
    failure = {"type": "task-failed", "uuid": "u1"}
    assert not events_of(failure)[0].is_expected
    assert events_of(failure | {"cyme_expected": True})[0].is_expected


@pytest.mark.parametrize(("kib", "read"), [(2, 2048), (0, 0), (None, None), (2**60, None)])
def test_the_memory_that_a_lone_run_has_kept_is_not_part_of_its_usage(kib, read):
    (event,) = events_of({"type": "task-succeeded", "uuid": "u1", "cyme_kept": kib})
    assert (event.kept_alone_bytes, event.usage) == (read, None)


def test_an_envelope_that_is_too_large_is_not_opened(monkeypatch):
    monkeypatch.setattr("cyme.brokers.events.decoding.MESSAGE_BYTES_MAX", 100)
    data = json.dumps({"body": "[]", "headers": {"padding": "x" * 200}}).encode()
    with pytest.raises(ValueError, match=f"a message of {len(data)} bytes"):
        events_in(data, ENVELOPE, NOW)


def test_an_empty_batch_has_no_events_and_a_batch_of_other_things_is_unreadable():
    assert events_in("[]", "application/json", NOW) == []
    with pytest.raises(ValueError, match="a message without events"):
        events_in('[1, {"hello": 2}]', "application/json", NOW)


@pytest.mark.parametrize("uuid", ["", "u" * 1_000])
def test_a_return_without_a_proper_id_is_left_out(uuid):
    assert events_of({"type": RETURNED_EVENT, "uuid": uuid, "hostname": "w1@b1"}) == []


def test_a_task_that_has_expired_says_so():
    body = json.dumps({"type": "task-revoked", "uuid": "u1", "expired": True})
    [event] = events_in(body, "application/json", NOW)
    assert event.unmasked.exception == EXPIRED


def test_a_state_of_a_task_is_also_read_from_a_batch():
    body = json.dumps([{"type": "task-progress", "uuid": "u1", "done": 3}])
    [event] = events_in(body, "application/json", NOW)
    assert event.own_state.state == "PROGRESS"


@pytest.mark.parametrize(("uuid", "state"), [("", "PROGRESS"), ("t", "card=4111"), ("t", "x" * 41)])
def test_an_own_state_is_a_few_plain_words_about_a_task(uuid, state):
    assert own_state("t", "PROGRESS", "")
    assert own_state(uuid, state, "") is None


def test_the_real_name_of_a_task_takes_the_place_of_its_shadow_name():
    (event,) = events_of({**RECEIVED, "name": "for ann", "cyme_task": "proj.add"})
    assert (event.name, event.shadow) == ("proj.add", "for ann")


@pytest.mark.parametrize(("timestamp", "moved_s"), [(NOW - 900, 0), (NOW + 7200, -7200), (0, 0)])
def test_a_heartbeat_says_how_far_its_time_was_moved(timestamp, moved_s):
    (event,) = events_of({"type": "worker-heartbeat", "hostname": "w1", "timestamp": timestamp})
    assert event.moved_s == moved_s


def test_a_receipt_says_whether_it_is_a_broadcast():
    events = events_of(RECEIVED, {**RECEIVED, "cyme_broadcast": True})
    assert [each.is_broadcast for each in events] == [False, True]
