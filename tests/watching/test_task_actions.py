"""Tasks are sent, run again, cancelled and limited, wherever that is asked."""

import json
from uuid import uuid4

import gevent
import pytest

from cyme.errors import Conflict, DeadlineExceeded, InvalidRequest, NotFound
from cyme.models.application import Application
from cyme.models.branches import BranchState
from cyme.models.records import Broker
from cyme.models.task_events import TaskEvent, TaskEventKind
from cyme.models.tasks import KeptDetails, TaskOutcome, TaskState
from cyme.values import replace
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.cancelling.file import CANCELLED_RETENTION_S
from cyme.watching.history.writer import HistoryWriter
from cyme.watching.listing.filters import TaskFilter
from cyme.watching.retrying import use_cases as task_retries
from cyme.watching.retrying.rules import RetryState
from cyme.watching.tasks.use_cases import SELECTED_MAX, TASK_QUERY_TIMEOUT_S
from tests.controller.house import BROKER
from tests.controller.town import put, running_application
from tests.support import WALL_S
from tests.support.tasks import FakeFailedTasks
from tests.waiting import eventually

PYTHON = "/srv/venv/bin/python"
DAY_S = 86_400.0


@pytest.fixture
def town():
    with running_application("shop", python=PYTHON, workdir="/srv") as town:
        for house in town:
            house.code.there["shop"] = Application(tasks=("shop.add", "shop.charge"))
        yield town


@pytest.fixture
def remembering(tmp_path):
    """A town whose branches keep the history of a day."""

    def history(branch):
        return HistoryWriter(tmp_path / branch, kept_s=DAY_S, bytes_max=2**30)

    with running_application("shop", history, python=PYTHON, workdir="/srv") as town:
        for house in town:
            house.code.there["shop"] = Application(tasks=("shop.add", "shop.charge"))
            house.service.telemetry.history.start()
        yield town


def failed_ago(kept, seconds):
    kept.kept = [replace(each, failed_at=WALL_S - seconds) for each in kept.kept]


def send_events(town, *events, after_s=0):
    """Have a worker tell of tasks, whoever listens."""
    for number, (uuid, kind) in enumerate(events):
        event = TaskEvent(kind, uuid, "w1@b2", WALL_S + after_s + number, name="shop.charge")
        for house in town:
            house.listeners.deliver(BROKER, event)


def keep(town, *ids):
    """Have messages of failed tasks kept at the broker."""
    kept = FakeFailedTasks(*ids)
    for house in town:
        house.tasks.failed[BROKER.url] = kept
    return kept


def retry_all(house, **wanted):
    more = {name: wanted.pop(name) for name in ("dry_run", "rate") if name in wanted}
    (retry,) = house.operator.task_retries.retry_all(
        TaskFilter(**{"limit": 1000, **wanted}), **{"rate": 10_000.0, "dry_run": False, **more}
    )

    def ended():
        (it,) = [each for each in house.service.task_retries.retries() if each.id == retry.id]
        return it if it.ended_at else None

    return eventually(ended)


def test_the_group_of_a_task_is_reported_though_a_branch_is_silent(town):
    here = town["b1"]

    def silent(*_):
        here.clock.advance(TASK_QUERY_TIMEOUT_S)
        raise DeadlineExceeded("The request timed out.")

    here.members.answer = silent
    task = TaskSnapshot(uuid="a", state="STARTED", group="g")
    assert here.service.workflows.relatives(task).siblings.total == 1


# --- sent ----------------------------------------------------------------------------------------


def send(house, name="shop.add", *args, **more):
    return house.operator.task_sending.send("shop", name, args, **more)


def test_the_application_sends_its_tasks_where_it_is(town):
    town["b1"].machine.missing = {PYTHON}
    uuid = send(town["b1"], "shop.add", 1, {"$App": 2**70}, countdown_s=10.0)
    (request,) = town["b2"].tasks.requests
    assert (request.id, request.name, request.queue) == (uuid, "shop.add", None)
    assert json.loads(request.arguments) == [[1, {"$App": 2**70}], {}]
    assert request.eta == WALL_S + 10
    event = town["b1"].last_event()
    assert (event.kind, event.data["by"]) == ("tasks.sent", "otto")
    assert "70" not in event.reason


def test_the_priority_and_the_expiry_reach_the_application(town):
    send(town["b2"], priority=7, expires_s=60.0)
    (request,) = town["b2"].tasks.requests
    assert (request.priority, request.expires) == (7, WALL_S + 60)


def test_the_application_sends_to_the_broker_of_its_workers(town):
    here = town["b2"]
    send(here)
    here.code.there["own"] = Application(tasks=("own.add",), broker_url="redis://own/1")
    here.admin.apps.put("own", {"celery_app": "own"})
    here.operator.task_sending.send("own", "own.add")
    expected, own = (dict(source.env) for source in here.tasks.sources)
    assert expected["CELERY_BROKER_URL"] == BROKER.url
    assert "CELERY_BROKER_URL" not in own


def test_a_program_that_sends_many_does_not_fill_the_event_log(town):
    here = town["b1"]
    before = len(here.journal.recent(1000))
    for _ in range(60):
        send(here)
    assert len(here.journal.recent(1000)) == before + 50
    here.clock.advance(10.0)
    send(here)
    assert "task shop.add and 10 others sent by otto" in here.last_event().reason


def test_a_task_that_is_not_known_is_refused_with_the_nearest_ones(town):
    with pytest.raises(InvalidRequest, match=r"did you mean shop\.charge or"):
        send(town["b1"], "shop.chagre")
    with pytest.raises(InvalidRequest, match=r"did you mean shop\.add\?"):
        send(town["b1"], "store.tasks.add")
    with pytest.raises(NotFound):
        send(town["b1"], queue="nowhere")
    assert town["b1"].tasks.requests == []


def test_an_app_without_an_application_names_the_queue(town):
    here = town["b1"]
    here.declare("orders", app="plain")
    with pytest.raises(InvalidRequest, match="queue: is required"):
        here.operator.task_sending.send("plain", "x")
    here.operator.task_sending.send("plain", "x", queue="orders")
    assert [each.name for each in here.tasks.requests] == ["x"]


# --- run again -----------------------------------------------------------------------------------


def test_failed_tasks_that_match_run_again_once(town):
    failed = TaskEventKind.FAILED
    send_events(
        town, ("a", failed), ("b", failed), ("gone", failed), ("c", TaskEventKind.SUCCEEDED)
    )
    kept = keep(town, "a", "x", "b", "c", "b")
    dry = retry_all(town["b1"], dry_run=True)
    assert (dry.state, dry.matched, dry.kept, dry.sent) == (RetryState.DONE, 3, 2, 0)
    assert (dry.succeeded, dry.not_kept, dry.rate) == (1, 1, 0.0)
    assert kept.resent == []

    done = retry_all(town["b1"])
    assert (done.matched, done.sent, done.not_kept, done.by) == (3, 2, 1, "otto")
    assert kept.resent == ["a", "b"]
    assert [each.id for each in kept.kept] == ["x", "b"], "what failed again stays"
    with pytest.raises(Conflict, match="was not kept"):
        town["b1"].operator.retries_by_id.retry("gone")


def test_a_retry_of_a_group_applies_the_other_filters_to_the_history(remembering):
    town = remembering
    leader = next(house for house in town if BROKER.url in house.listeners.listening)
    town.cut |= set(town.houses) - {leader.records.branch_id}  # as in a cluster of one
    for uuid, name in (("a", "shop.add"), ("b", "shop.charge")):
        failed = TaskEvent(TaskEventKind.FAILED, uuid, "w1@b2", WALL_S, name=name, group="g")
        leader.listeners.deliver(BROKER, failed)
    history = leader.service.telemetry.history
    eventually(lambda: history.is_well and not list(history.unwritten()))
    kept = keep(town, "a", "b")
    retry_all(leader, group="g", names=("shop.add",))
    assert kept.resent == ["a"]


def test_one_failed_task_runs_again(town):
    send_events(town, ("a", TaskEventKind.FAILED), ("b", TaskEventKind.STARTED))
    kept = keep(town, "x", "a", "b", "old")
    town["b1"].operator.retries_by_id.retry("a")
    town["b2"].operator.retries_by_id.retry("old")
    assert kept.resent == ["a", "old"]
    with pytest.raises(Conflict, match="has not failed: it is STARTED"):
        town["b1"].operator.retries_by_id.retry("b")


def test_a_task_that_failed_while_no_branch_listened_runs_again(town):
    send_events(town, ("a", TaskEventKind.RECEIVED))
    kept = keep(town, "a")
    (before,) = kept.kept
    with pytest.raises(Conflict, match="has not failed: it is RECEIVED"):
        town["b1"].operator.retries_by_id.retry("a")
    kept.kept = [replace(before, failed_at=WALL_S + 1)]
    town["b1"].operator.retries_by_id.retry("a")
    assert kept.resent == ["a"]


def test_kept_tasks_without_events_run_again_if_their_messages_match(remembering):
    town = remembering
    town["b1"].declare("orders", app="shop")
    town.gossip()
    send_events(town, ("known", TaskEventKind.FAILED), ("done", TaskEventKind.SUCCEEDED))
    kept = keep(town, "known", "done", "unheard", "other-name", "other-cluster")
    failed_ago(kept, 60)
    details = KeptDetails(name="shop.charge", queue="orders")
    kept.described = {
        "done": details,
        "unheard": replace(details, is_in_chord=True),
        "other-name": replace(details, name="shop.add"),
        "other-cluster": replace(details, queue="theirs"),
    }
    wanted = TaskFilter(apps=("shop",), names=("shop.charge",), limit=SELECTED_MAX)
    (dry,) = town["b1"].operator.task_retries.retry_all(wanted, rate=1e4, dry_run=True)
    assert (dry.matched, dry.kept, dry.in_chord, dry.not_kept) == (2, 2, 1, 0)
    town["b1"].operator.task_retries.retry_all(wanted, rate=1e4, dry_run=False)
    eventually(lambda: kept.resent == ["known", "unheard"])


def test_kept_tasks_without_events_run_again_under_any_host_name_of_the_broker(remembering):
    town = remembering
    alias = Broker(BROKER.url.replace("127.0.0.1", "localhost"))
    town["b1"].admin.apps.put("tours", {"broker": alias})
    town["b1"].declare("orders", app="shop")
    town["b1"].declare("bookings", app="tours")
    town.gossip()
    kept = FakeFailedTasks("unheard")
    failed_ago(kept, 60)
    kept.described = {"unheard": KeptDetails(name="tours.book", queue="bookings")}
    for house in town:
        house.namespace_of.answer_with(lambda key: key.replace("localhost", "127.0.0.1"))
        house.tasks.failed[alias.url] = kept
    wanted = TaskFilter(apps=("tours",), limit=SELECTED_MAX)
    (dry,) = town["b1"].operator.task_retries.retry_all(wanted, rate=1e4, dry_run=True)
    assert dry.kept == 1


def retry_unheard(town, *, ago_s=60.0):
    """Retry by filter where one task is kept that no event reports; return the ended retry."""
    if not town["b1"].records.queues_of("shop"):
        town["b1"].declare("orders", app="shop")
        town.gossip()
    kept = keep(town, "unheard")
    kept.described = {"unheard": KeptDetails(name="shop.charge", queue="orders")}
    failed_ago(kept, ago_s)
    leader = town[town["b1"].service.context.leaders.of([BROKER])[0]]
    return retry_all(leader, limit=SELECTED_MAX)


@pytest.mark.parametrize("doubt", ["silent", "too old", "full", "unreadable"])
def test_a_task_that_may_have_run_again_is_not_sent_on_a_guess(remembering, doubt, monkeypatch):
    town = remembering
    leader = town["b1"].service.context.leaders.of([BROKER])[0]
    (other,) = (house for house in town if house.records.branch_id != leader)
    history = other.service.telemetry.history
    history.write(whole=True)
    assert retry_unheard(town).sent == 1
    if doubt == "silent":
        town.slow.add(other.records.branch_id)
    elif doubt == "full":
        monkeypatch.setattr(other.service.parts.task_history, "bytes_max", 1)
    elif doubt == "unreadable":
        history.stop(5.0)
    ended = retry_unheard(town, ago_s=2 * DAY_S if doubt == "too old" else 60.0)
    assert (ended.state, ended.sent) == (RetryState.DONE, 0)
    assert "may have succeeded since: 1." in ended.reason


def test_without_a_history_a_task_without_events_is_retried_only_by_its_id(town):
    ended = retry_unheard(town)
    assert (ended.sent, ended.reason.endswith(": unheard.")) == (0, True)
    assert [each.sent for each in town["b1"].operator.retries_by_id.retry("unheard")] == [1]


def test_a_retry_reports_that_its_limit_left_tasks_out(town):
    send_events(town, *((uuid, TaskEventKind.FAILED) for uuid in "abc"))
    keep(town, *"abc")
    retry_all = town["b1"].operator.task_retries.retry_all
    (dry,) = retry_all(TaskFilter(limit=2), rate=1.0, dry_run=True)
    assert (dry.kept, "more may match" in dry.reason) == (2, True)


def test_the_result_of_an_earlier_run_is_none_of_the_next_one(town):
    uuid = str(uuid4())
    send_events(town, (uuid, TaskEventKind.FAILED))
    keep(town, uuid)
    for house in town:
        house.tasks.outcomes[uuid] = TaskOutcome(state=TaskState.FAILURE)

    def state():
        return town["b1"].operator.tasks.outcome("shop", uuid).state

    assert state() is TaskState.FAILURE
    town["b1"].operator.retries_by_id.retry(uuid)
    assert state() is TaskState.PENDING
    send_events(town, (uuid, TaskEventKind.STARTED), after_s=1)
    assert state() is TaskState.STARTED


def test_each_broker_has_its_own_tasks(town):
    here, other = town["b1"].operator, Broker("redis://other/0")
    here.apps.put("else", {"broker": other})
    town.gossip()
    send_events(town, ("a", TaskEventKind.FAILED))
    keep(town, "a")
    begun = here.task_retries.retry_all(TaskFilter(limit=10), rate=9.0, dry_run=True)
    assert {each.broker: each.matched for each in begun} == {
        BROKER.masked_url: 1,
        other.masked_url: 0,
    }


def test_the_latest_retries_are_remembered(town, monkeypatch):
    monkeypatch.setattr(task_retries, "REMEMBERED_MAX", 2)
    made = [retry_all(town["b1"], dry_run=True).id for _ in range(4)]
    assert {each.id for each in town["b1"].service.task_retries.retries()} == set(made[-2:])


def test_a_broker_that_goes_away_is_waited_for(town, monkeypatch):
    monkeypatch.setattr("cyme.watching.retrying.run.AWAY_RETRY_S", 0.01)
    ids = [f"t{number}" for number in range(6)]
    send_events(town, *((uuid, TaskEventKind.FAILED) for uuid in ids))
    kept = keep(town, *ids)
    kept.fails_at = 3
    assert retry_all(town["b1"]).sent == 6
    assert kept.resent == ids


def test_others_run_after_each_task_that_takes_long_to_send(town, monkeypatch):
    ids = [str(number) for number in range(30)]
    send_events(town, *((uuid, TaskEventKind.FAILED) for uuid in ids))
    kept, seen = keep(town, *ids), set()

    def send_slowly(task, send=kept.send):
        for house in town:
            house.clock.advance(0.01)
        send(task)

    def look():
        while True:
            seen.add(len(kept.resent))
            gevent.sleep(0)

    monkeypatch.setattr(kept, "send", send_slowly)
    other = gevent.spawn(look)
    retry_all(town["b1"])
    other.kill()
    assert seen >= set(range(1, 30))


def test_a_retry_that_goes_on_can_be_stopped(town):
    send_events(town, ("a", TaskEventKind.FAILED), ("b", TaskEventKind.FAILED))
    kept = keep(town, "a", "b")
    retries, wanted = town["b1"].operator.task_retries, TaskFilter(limit=10)
    retries.retry_all(wanted, rate=0.01, dry_run=False)
    eventually(lambda: kept.resent == ["a"])
    with pytest.raises(Conflict, match="already under way"):
        retries.retry_all(wanted, rate=1.0, dry_run=False)
    (stopped,) = retries.stop_all()
    assert (stopped.state, stopped.sent) == (RetryState.STOPPED, 1)
    assert [each.id for each in kept.kept] == ["b"]


# --- cancelled -----------------------------------------------------------------------------------


def cancel(house, uuid, **more):
    return house.operator.task_cancelling.cancel(uuid, **more)


def revoked(town):
    """Return the arguments of the commands that workers were given."""
    return [call[1] for house in town for call in house.controls.calls_of("revoke")]


def test_a_cancelled_task_is_known_to_all_branches_and_to_workers_once(town):
    cancel(town["b1"], "a")
    (expected,) = revoked(town)
    assert "'task_id': ['a']" in expected
    assert all("a" in house.cancelled for house in town)
    with pytest.raises(Conflict, match="was cancelled"):
        town["b1"].operator.retries_by_id.retry("a")
    with pytest.raises(InvalidRequest):
        cancel(town["b1"], "a\nb")


def test_workers_are_notified_though_the_branch_that_was_to_does_not_answer(town):
    town.cut.add("b2")
    cancel(town["b1"], "a")
    assert len(town["b1"].controls.calls_of("revoke")) == 1
    assert "a" not in town["b2"].cancelled


def test_a_task_that_is_over_is_not_cancelled(town):
    send_events(town, ("a", TaskEventKind.SUCCEEDED))
    with pytest.raises(Conflict, match="has already ended: it is SUCCESS"):
        cancel(town["b1"], "a")
    assert revoked(town) == []


def test_a_running_task_is_not_ended_where_its_pool_cannot(town):
    town["b1"].operator.apps.put("shop", {"pool": "threads"})
    town.gossip()
    send_events(town, ("a", TaskEventKind.STARTED))
    with pytest.raises(Conflict, match="'threads' cannot end it"):
        cancel(town["b1"], "a", terminate=True)
    cancel(town["b1"], "a")


def test_a_branch_that_was_away_learns_what_was_cancelled(town):
    town.change("b2", state=BranchState.FAILED)
    cancel(town["b1"], "a")
    away = town["b2"]
    assert "a" not in away.cancelled
    town.change("b2", state=BranchState.ALIVE)
    away.service.task_cancelling.learn()
    assert "a" in away.cancelled
    assert "'a'" in away.controls.calls_of("revoke")[-1][1]
    before = len(away.controls.calls)
    away.service.task_cancelling.learn()
    assert len(away.controls.calls) == before


def test_a_cancel_expires_without_a_further_cancel(town):
    cancel(town["b1"], "a")
    town["b1"].clock.advance(CANCELLED_RETENTION_S + 1)
    before = len(town["b1"].controls.calls)
    for _ in range(2):
        town["b1"].service.task_cancelling.learn()
        assert "a" not in town["b1"].cancelled
    assert len(town["b1"].controls.calls) == before


# --- limited -------------------------------------------------------------------------------------


def test_limits_are_those_that_workers_report_and_take(town):
    limits = town["b1"].operator.task_limits
    assert [each.workers for each in limits.list("shop")] == [0, 0]
    for house in town:
        house.controls.answers = {
            "registered": {"w1@b2": ["shop.add", "shop.charge [rate_limit=9/m time_limit=60]"]},
            "rate_limit": {"w1@b2": {"ok": "new rate limit set successfully"}},
            "time_limit": {"w1@b2": {"error": "no"}},
        }
    added, charged = limits.list("shop")
    assert (added.limits, added.workers) == ({}, 1)
    assert charged.limits == {"rate_limit": "9/m", "time_limit": "60"}

    assert limits.change("shop", "shop.charge", {"rate_limit": None}).silent == 0
    with pytest.raises(InvalidRequest, match="time_limit: no"):
        limits.change("shop", "shop.charge", {"soft_time_limit": 5.0})
    calls = [call for house in town for call in house.controls.calls]
    assert ("rate_limit", "w1@b2", "{'task_name': 'shop.charge', 'rate_limit': '0'}") in calls
    expected = "{'task_name': 'shop.charge', 'hard': 60.0, 'soft': 5.0}"
    assert ("time_limit", "w1@b2", expected) in calls, "the other limit stays"
    with pytest.raises(NotFound):
        limits.change("shop", "shop.unknown", {"rate_limit": "1/s"})
    put(town, "w2")
    town.gossip()
    assert limits.change("shop", "shop.charge", {"rate_limit": None}).silent == 1
    for house in town:
        house.controls.answers["registered"]["w2@b2"] = ["shop.add"]
        house.controls.answers["rate_limit"]["w2@b2"] = {"error": "unknown task"}
    changed = limits.change("shop", "shop.charge", {"rate_limit": None})
    assert (changed.workers, changed.silent) == (1, 0), "w2 has answered, and lacks the task"
