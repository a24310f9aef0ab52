"""The attempts of a task outlast the branch's memory, a change of the leader, and a retry."""

import sqlite3
from contextlib import closing

import msgspec
import pytest

from cyme.api.tasks import _attempts
from cyme.cli.attempts import lines_of
from cyme.client.replies.tasks import TaskDetailsInfo
from cyme.models.access import Caller, Role
from cyme.watching.attempts.attempt import ATTEMPTS_MAX, Attempt, Cause
from cyme.watching.history.writer import DAY_S
from cyme.watching.listing.filters import TaskFilter
from tests.controller.house import BROKER
from tests.support import WALL_S
from tests.support.tasks import FailedTask, FakeFailedTasks
from tests.watching.collecting.collecting import collector, task_event
from tests.watching.tasks.test_task_search import hand_over, town  # noqa: F401 - a fixture

# ruff: noqa: F811


def run(town, after_s, end, retries=0, uuid="u1", **more):
    """Have the leader hear of one attempt, and write it down."""
    house, _ = collector(town)
    house.listeners.deliver(
        BROKER,
        task_event("received", uuid, after_s, name="add", queue="q", retries=retries),
        task_event("started", uuid, after_s + 1),
        task_event(end, uuid, after_s + 2, **more),
    )
    house.service.telemetry.history.write(whole=True)
    return house


def attempts_at(house):
    reports = house.service.task_reports
    return reports.attempts(reports.find("u1"))


def forget(house):
    for ledger in house.service.telemetry.collecting.ledgers().values():
        ledger.recents._ended.clear()


def retry(house, failed_after_s):
    kept = house.tasks.failed[BROKER.url] = FakeFailedTasks()
    kept.kept.append(FailedTask("u1", WALL_S + failed_after_s, None))
    ada = Caller(Role.OPERATOR, "ada")
    retries = house.service.task_retries
    retries.retry_on_broker_here(BROKER, TaskFilter(), "u1", 50.0, caller=ada, timeout_s=5.0)


def query(house, statement):
    with closing(sqlite3.connect(house.service.telemetry.history.writer.path)) as db, db:
        return db.execute(statement).fetchall()


def assert_failure_stays(house):
    (first, second), are_whole = attempts_at(house)
    assert (first.exception, first.traceback, first.next_by) == ("E()", "  in add", "ada")
    assert (first.worker, second.state, are_whole) == ("w1@b1", "SUCCESS", True)


def test_a_failure_stays_if_it_is_retried_under_the_next_leader(town):
    former = run(town, 0, "failed", exception="E()", traceback="  in add")
    hand_over(town)
    retry(collector(town)[0], 2)
    run(town, 10, "succeeded")
    for house in town.houses.values():
        assert_failure_stays(house)
    town.cut.add(former.records.branch_id)
    assert attempts_at(collector(town)[0])[1] is False


def test_a_failure_that_an_earlier_version_wrote_stays_if_it_is_retried(town):
    house = run(town, 0, "failed", exception="E()", traceback="  in add")
    query(house, "DROP TABLE attempts")
    history = house.service.telemetry.history
    history.in_writer(history.writer.close)
    forget(house)
    retry(house, 2)
    run(town, 10, "succeeded")
    assert_failure_stays(house)


def test_a_task_keeps_its_first_attempt_and_its_latest_ones(town):
    for number in range(ATTEMPTS_MAX + 5):
        house = run(town, 10 * number, "retried", number, exception=f"E({number})")
    forget(house)
    kept = query(house, "SELECT count(*) FROM attempts")
    attempts, _ = attempts_at(house)
    assert [each.exception for each in attempts[:2]] == ["E(0)", "E(6)"]
    assert (attempts[0].left_out, len(attempts), kept) == (5, ATTEMPTS_MAX, [(ATTEMPTS_MAX,)])


def test_an_error_outlasts_the_sweep_and_leaves_with_the_tasks_of_its_time(town):
    run(town, 0, "retried", exception="E()", traceback="  in add")
    house = run(town, 10, "succeeded", 1)
    history = house.service.telemetry.history
    assert history.in_writer(lambda: history.writer.expire(WALL_S + DAY_S / 2))
    assert attempts_at(house)[0][0].traceback == "  in add"
    run(town, DAY_S, "succeeded", uuid="u2")
    history.in_writer(lambda: history.writer.expire(WALL_S + DAY_S + 20))
    assert query(house, "SELECT count(*) FROM tasks") == [(1,)]
    assert query(house, "SELECT 1 FROM attempts UNION ALL SELECT 1 FROM texts") == []


def test_the_api_and_the_command_count_the_attempts_that_were_dropped():
    first = Attempt(uuid="u", state="STARTED", worker="w", next_cause=Cause.REDELIVERY, left_out=5)
    last = Attempt(uuid="u", state="FAILURE", worker="w", exception="E()", traceback="  in hush")
    replies = msgspec.to_builtins(_attempts([first, last], shows_tracebacks=False))
    assert list(lines_of(TaskDetailsInfo({"attempts": replies, "are_attempts_whole": True}))) == [
        "attempts",
        "  1. no end reported: on w",
        "     then the broker delivered it again",
        "  (5 more, which the history has dropped)",
        "  7. FAILURE: on w",
        "     E()",
    ]


def hear_anew(house, *events):
    """Have the leader hear of a task that only its history knows."""
    history = house.service.telemetry.history
    history.write(whole=True)
    for ledger in house.service.telemetry.collecting.ledgers().values():
        ledger.recents.remove_open()
    forget(house)
    house.listeners.deliver(BROKER, *events)
    return house.service.task_reports, history


SENT = task_event("sent", "u1", 0, name="add", queue="q", args="(4711,)")
RECEIVED = task_event("received", "u1", 1, name="add", args="(4711,)")


@pytest.mark.parametrize("name", ["", "add"])
def test_the_end_of_a_forgotten_task_erases_nothing(town, name):
    house, _ = collector(town)
    house.listeners.deliver(BROKER, SENT, RECEIVED)
    reports, history = hear_anew(house, task_event("revoked", "u1", 9, name=name))
    for _ in ("in memory", "written"):
        (found,) = reports.recent(TaskFilter(text="4711", in_arguments=True))
        for task in (found, reports.find("u1")):
            assert (task.state, task.args, task.queue) == ("REVOKED", "(4711,)", "q")
            assert (task.sent_at, task.received_at) == pytest.approx((WALL_S, WALL_S + 1), abs=0.01)
        history.write(whole=True)


def test_the_run_of_a_forgotten_task_keeps_its_sending_and_a_new_use_of_its_id_does_not(town):
    house, _ = collector(town)
    house.listeners.deliver(BROKER, SENT)
    for after_s, queue in ((1, "q"), (20, None)):
        receipt = task_event("received", "u1", after_s, name="add")
        reports, history = hear_anew(house, receipt, task_event("failed", "u1", after_s + 1))
        history.write(whole=True)
        task = reports.find("u1")
        assert (task.state, task.queue, bool(task.sent_at)) == ("FAILURE", queue, bool(queue))
