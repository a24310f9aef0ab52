"""The replies of workers are read as far as they make sense."""

from math import inf

import pytest

from cyme.brokers import answers
from cyme.brokers.connection.serializers import Serialized, read
from cyme.brokers.interfaces import Control
from cyme.models.inspection import TASKS_MAX, Holding, OutboxReport, OwnCount, WorkerAnswer
from cyme.worker_protocol.additions import DISABLED_KEY, MISSING_KEY, WORKER_DIRECT
from cyme.worker_protocol.commands import PAUSED_KEY, ROUTE_KEY, UNLISTED_KEY
from cyme.worker_protocol.outbox import OUTBOX_KEY
from tests.doubles import double

STATS = {"total": {"mail": 2, "quiet": 5, "odd": "9"}, "pid": 7, "clock": "40", "uptime": 60}
REGISTERED = ["", "mail [rate_limit=1/m send_events=True]", "quiet [send_events=False]"]


def test_only_tasks_with_a_rate_limit_have_one():
    answer = answers.answer_of({"registered": [*REGISTERED, "a name with blanks"]})
    assert (answer.registered[:2], answer.rate_limits) == (("mail", "quiet"), {"mail": "1/m"})


def test_a_task_is_acknowledged_late_or_early_only_if_its_worker_says_so():
    late = "mail [rate_limit=1/m send_events=True acks_late=True]"
    early = "quiet [send_events=False acks_late=False]"
    registered = [late, early, "old [send_events=True]"]
    assert answers.registered_in(registered).acks_late == {"mail": True, "quiet": False}
    assert answers.registered_in({"error": "no"}) is None


def test_what_is_strange_is_not_known():
    strange = {"active": {"error": "no"}, "stats": "?", "scheduled": [1, {}]}
    assert answers.answer_of({}) == WorkerAnswer(missing=frozenset(Holding))
    missing = frozenset({Holding.ACTIVE, Holding.RESERVED})
    assert answers.answer_of(strange) == WorkerAnswer(missing=missing)
    scheduled = [{"eta": "soon", "request": {"id": "a", "name": "mail"}}]
    assert answers.answer_of({"scheduled": scheduled}).tasks[0].eta is None
    assert answers.answer_of({"stats": STATS, "registered": {"error": "no"}}).own_count is None


def test_tasks_without_events_are_counted_apart():
    stats = {**STATS, "pool": {"processes": [8]}}
    answer = answers.answer_of({"stats": stats, "registered": REGISTERED})
    assert (answer.registered, answer.eventless) == (("mail", "quiet"), {"quiet": 5})
    assert answer.own_count == OwnCount(
        count=2, pid=7, clock=40, uptime_s=60, has_silent_tasks=True
    )


def test_a_worker_with_an_odd_clock_has_no_count():
    assert answers.own_count({**STATS, "clock": "soon"}, answers.registered_in([])) is None


@pytest.mark.parametrize(
    ("report", "outbox"),
    [
        ("broken", None),
        ({}, OutboxReport()),
        (
            {"waiting_events": 2, "events_trouble": "refused", "dropped_events": "?", "more": 1},
            OutboxReport(waiting_events=2, events_trouble="refused"),
        ),
    ],
)
def test_an_outbox_is_known_only_from_a_report(report, outbox):
    assert (
        answers.own_count({**STATS, OUTBOX_KEY: report}, answers.registered_in([])).outbox == outbox
    )


@pytest.mark.parametrize("stats", [None, "error", []])
def test_a_reply_that_is_no_map_has_no_limits(stats):
    assert answers.limits(stats) is None


def test_the_route_may_be_named_beside_any_queue():
    assert answers.route_in([{"name": "a"}, {"name": "b", ROUTE_KEY: "r1"}]) == "r1"


def test_queues_that_end_with_their_worker_do_not_last():
    reply = [
        {"name": "orders"},
        {"name": "bcast.1", "auto_delete": True},
        {"name": "own", "exclusive": True},
        {"name": f"w1{WORKER_DIRECT}"},
        {"name": None},
    ]
    assert answers.lasting_queue_names(reply) == ("orders",)


def test_only_marked_queues_are_paused():
    assert answers.paused_queue_names([{"name": "a"}, {"name": "b", PAUSED_KEY: True}]) == ("b",)


@pytest.mark.parametrize(
    ("stats", "disabled"), [({DISABLED_KEY: ["limits"]}, ("limits",)), ({}, ())]
)
def test_a_missing_addition_is_disabled_only_if_the_worker_says_so(stats, disabled):
    missing = {"limits": "off", "slots": "it failed"}
    answer = answers.answer_of({"stats": {MISSING_KEY: missing, **stats}})
    assert answer.disabled_additions == disabled


def test_a_scheduled_entry_without_a_request_is_no_task():
    reply = [{"request": {"id": "u1"}}, {"request": "a timer"}]
    assert [each.uuid for each in answers.held_tasks(reply, Holding.SCHEDULED)] == ["u1"]


def test_a_worker_that_refuses_is_not_taken_for_idle():
    control = double(Control)
    control.ask.return_value = {"w1": [{"id": "u1"}], "w2": {"error": "no"}}
    active = answers.active_tasks(control, ["w1", "w2"], timeout_s=1)
    assert {node: len(tasks) for node, tasks in active.items()} == {"w1": 1}


@pytest.mark.parametrize(
    ("pool", "size"),
    [
        ({"max-concurrency": 1, "processes": [7, 8, 9]}, 3),
        ({"max-concurrency": 4, "processes": [7]}, 1),
        ({"max-concurrency": 0, "processes": []}, None),
        ({"max-concurrency": 100}, 100),
    ],
)
def test_a_pool_has_its_present_size(pool, size):
    assert answers.slots({"pool": pool}) == size
    assert answers.answer_of({"stats": {"pool": pool}}).slots == size
    assert answers.answer_of({"stats": {"pool": pool, "autoscaler": {"max": 8}}}).slots == 8


def test_a_missing_list_is_no_empty_one():
    answer = answers.answer_of({"active": [], "reserved": []})
    assert answer.missing == {Holding.SCHEDULED}


def test_a_held_task_has_its_real_name_and_its_shadow_name():
    reply = [
        {"name": "for ann", "type": "mail"},
        {"name": "mail", "type": "mail"},
        {"name": "mail"},
    ]
    names = [(each.name, each.shadow) for each in answers.held_tasks(reply, Holding.ACTIVE)]
    assert names == [("mail", "for ann"), ("mail", ""), ("mail", "")]


def test_a_long_list_keeps_its_first_tasks_and_counts_all():
    reply = [{"eta": None, "request": {"id": f"u{n}"}} for n in range(TASKS_MAX + 5)]
    listed = answers.task_list([*reply, {UNLISTED_KEY: 7}], Holding.SCHEDULED)
    answer = answers.answer_of({"scheduled": listed})
    assert (len(listed.tasks), answer.tasks[0].uuid) == (TASKS_MAX, "u0")
    assert answer.scheduled == TASKS_MAX + 12


def test_a_reply_may_have_what_only_python_writes_into_json():
    reply = Serialized(rb'{"load": Infinity, "name": "a\ud800"}', "application/json", "utf-8")
    assert read(reply) == {"load": inf, "name": "a\N{REPLACEMENT CHARACTER}"}
