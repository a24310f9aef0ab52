"""A cancel by filter counts every task once, and says which ones it cannot reach."""

import pytest

from cyme.errors import BrokerUnavailable, NotFound
from cyme.models.access import Caller, Role
from cyme.models.application import Application, application_of
from cyme.models.open_tasks import CancelOutcome, Holdings, OpenTask
from cyme.models.running_workers import WorkerProfile
from cyme.models.task_events import TaskEvent, TaskEventKind
from cyme.values import replace
from cyme.watching.cancelling import file as cancelled_tasks
from cyme.watching.cancelling.run import CancelRun
from cyme.watching.listing.filters import TaskFilter
from cyme.worker_protocol.cancelled_ids import is_scope_entry
from tests.controller.house import BROKER
from tests.controller.town import put, running_application
from tests.rules.test_application import ANSWER
from tests.support import WALL_S

W1 = "w1@b2"


@pytest.fixture
def town():
    """b2 runs the worker w1 and leads its broker; the apps shop and post share a queue."""
    with running_application("shop") as town:
        town["b1"].admin.apps.put("post", {"celery_app": "post"})
        for app in ("shop", "post"):
            town["b1"].declare("orders", app=app)
        town.gossip()
        put(town, queues=["orders"])
        town.gossip()
        for house in town:
            for app in ("shop", "post"):
                house.code.there[app] = Application(tasks=(f"{app}.mail", f"{app}.bill"))
                house.service.applications.insist_on(house.records.app(app), 5.0)
        town["b2"].supervisor.runs("w1", 7)
        town["b2"].surveys.held[W1] = Holdings()
        yield town


def mails(*uuids, name="shop.mail", **more):
    return tuple(OpenTask(uuid, name, "orders", **more) for uuid in uuids)


def cancel(town, *, dry_run=False, terminate=False, **wanted):
    return town["b1"].operator.task_cancelling.cancel_all(
        TaskFilter(**{"limit": 1000, **wanted}), dry_run=dry_run, terminate=terminate
    )


def cancelled(town):
    """Return the ids that are cancelled, which all branches must agree on."""
    (names,) = {frozenset(each.cancelled.moments) for each in town}
    return {each for each in names if not is_scope_entry(each)}


def test_tasks_are_found_in_queues_and_at_workers_and_counted_once(town):
    leader = town["b2"]
    others = (*mails("x", name="shop.bill"), *mails("y", name="post.mail"))
    leader.browser.tasks = [*mails("a", "b", "b"), *others]
    leader.surveys.held[W1] = Holdings(tasks=(*mails("b", "c"), *mails("d", runs=True)))
    forecast = cancel(town, apps=("shop",), text="mail", dry_run=True)
    assert (forecast.count, forecast.running, cancelled(town)) == (3, 1, set())
    assert leader.controls.calls_of("revoke") == []

    leader.surveys.cancel_outcomes[W1] = CancelOutcome(running=frozenset("d"))
    assert cancel(town, apps=("shop",), text="mail") == replace(forecast, selection=None)
    assert cancelled(town) == set("abcd")
    assert cancel(town, apps=("shop",), text="mail").count == 0


@pytest.mark.parametrize(("uuid", "count"), [("a", 1), ("g", 2)])
def test_tasks_count_if_the_cancel_on_another_broker_has_stored_their_id_first(
    town, monkeypatch, uuid, count
):
    leader = town["b2"]
    leader.browser.tasks = list(mails("a", "b", groups=("g",)))
    run = CancelRun.run

    def run_second(self, timeout_s):
        if not self._request.dry_run:
            leader.cancelled.add({uuid: WALL_S})
        return run(self, timeout_s)

    monkeypatch.setattr(CancelRun, "run", run_second)
    cancelling = town["b1"].operator.task_cancelling
    assert cancelling.cancel(uuid).count == count
    assert cancelling.cancel(uuid).count == 0


def test_the_token_of_an_app_cancels_only_what_is_certainly_its_own(town):
    own, foreign, unclear = (each * 36 for each in "abc")
    town["b2"].browser.tasks = [
        *mails(own, "short"),
        *mails("member", groups=("g",)),
        *mails(foreign, name="post.mail", groups=("g",)),
        *mails(unclear, name="unregistered"),
    ]
    cancelling, ci = town["b1"].operator.task_cancelling, Caller(Role.OPERATOR, "ci", app="shop")
    assert [cancelling.cancel(each, caller=ci).count for each in (own, "g")] == [1, 1]
    for uuid in (foreign, "sho"):
        with pytest.raises(NotFound):
            cancelling.cancel(uuid, caller=ci)
    assert cancelled(town) == {own, "member"}
    done = cancelling.cancel_all(TaskFilter(apps=("shop",)), caller=ci)
    assert (done.count, done.out_of_reach, done.is_complete) == (1, 1, False)
    assert cancelled(town) == {own, "member", "short"}


def test_a_task_that_ran_meanwhile_is_not_counted_as_cancelled(town):
    town["b2"].browser.tasks = list(mails("a", "b", "c"))
    outcome = CancelOutcome(ended=frozenset("a"), running=frozenset("b"))
    town["b2"].surveys.cancel_outcomes[W1] = outcome
    done = cancel(town)
    assert (done.count, done.missed, done.running, done.is_complete) == (1, 1, 1, False)


def test_a_dry_run_takes_no_message_and_reports_how_many_it_did_not_read(town):
    browser = town["b2"].browser
    browser.must_take, browser.tasks = True, [*mails("a", "b"), *mails("x", name="shop.bill")]
    forecast = cancel(town, names=("shop.mail",), dry_run=True)
    assert (forecast.count, forecast.unread) == (0, 3)
    assert cancel(town, queues=("orders",), dry_run=True).count == 3
    assert cancel(town, apps=("shop",), dry_run=True).unread == 3, "post uses the queue too"
    assert cancel(town, states=("STARTED",)).count == browser.taken == 0
    assert cancel(town, names=("shop.mail",)).count == 2


@pytest.mark.parametrize("dry_run", [True, False])
def test_a_queue_that_must_not_be_read_makes_a_cancel_by_filter_incomplete(town, dry_run):
    browser = town["b2"].browser
    browser.must_take, browser.tasks = True, list(mails("a", "b", groups=("g",)))
    browser.unreadable = {"orders": "It is fragile."}
    done = cancel(town, queues=("orders",), dry_run=dry_run)
    assert (done.count, done.out_of_reach, done.is_complete) == (0, 2, False)
    (warning,) = done.warnings
    assert "2 messages in orders. It is fragile. Cancel such tasks by their id" in warning
    assert town["b1"].operator.task_cancelling.cancel("g").is_complete


def test_a_message_without_a_time_is_not_cancelled_by_time(town):
    town["b2"].browser.tasks = [
        *mails("undated"),
        *mails("old", sent_at=WALL_S - 100),
        *mails("new", sent_at=WALL_S - 1),
    ]
    done = cancel(town, since=WALL_S - 10)
    assert (done.count, done.out_of_reach, done.is_complete) == (1, 1, False)
    assert cancelled(town) == {"new"}


def test_ids_that_still_matter_do_not_make_room_for_new_ones(town, monkeypatch):
    monkeypatch.setattr(cancelled_tasks, "COUNT_MAX", 3)
    browser = town["b2"].browser
    browser.tasks = list(mails(*"abcde"))
    done = cancel(town)
    assert (done.count, done.out_of_reach) == (3, 2)
    assert "Cyme remembers at most 3" in done.warnings[0]
    for house in town:
        house.clock.advance(1.0)
    del browser.tasks[2]
    done = cancel(town)
    assert (done.count, done.out_of_reach) == (1, 1)
    assert cancelled(town) == set("abd")


def test_a_limit_cancels_only_that_many_tasks_of_a_group(town):
    town["b2"].browser.tasks = list(mails(*"abcde", groups=("g",)))
    town["b2"].surveys.held[W1] = Holdings()
    done = cancel(town, group="g", limit=2)
    assert (done.count, done.out_of_reach, cancelled(town)) == (2, 3, {"a", "b"})


def test_the_id_of_a_group_stands_for_any_number_of_tasks(town, monkeypatch):
    monkeypatch.setattr(cancelled_tasks, "COUNT_MAX", 3)
    town["b2"].browser.tasks = [*mails(*"abcde", groups=("g",)), *mails("x")]
    done = town["b1"].operator.task_cancelling.cancel("g")
    assert (done.count, done.is_complete) == (5, True)
    assert "g" in cancelled(town)


def test_the_events_stand_in_only_for_a_worker_that_does_not_answer(town):
    leader = town["b2"]
    event = TaskEvent(TaskEventKind.RECEIVED, "a", W1, WALL_S, name="shop.mail")
    leader.listeners.deliver(BROKER, event)
    assert cancel(town, dry_run=True).count == 0
    del leader.surveys.held[W1]
    leader.browser.must_take = True
    done = cancel(town)
    assert (done.count, done.out_of_reach, cancelled(town)) == (1, 4, {"a"})


def test_a_silent_worker_without_a_prefetch_limit_may_have_any_number_of_tasks(town, monkeypatch):
    leader = town["b2"]
    unlimited = application_of({**ANSWER, "prefetch_multiplier": 0})
    monkeypatch.setattr(type(leader.find_application), "__call__", lambda *_: unlimited)
    del leader.surveys.held[W1]
    leader.browser.must_take = True
    done = cancel(town)
    assert not done.is_complete
    assert "no known prefetch limit, so any number of them may match" in " ".join(done.warnings)


def test_workers_without_cymes_commands_are_named(town):
    surveys = town["b2"].surveys
    surveys.workers["hand@box"] = WorkerProfile(queues=("orders",))
    surveys.workers["else@box"] = WorkerProfile(queues=("other",))
    surveys.held["hand@box"] = Holdings(tasks=mails("a", runs=True), is_current=False)
    surveys.held[W1] = Holdings(tasks=mails("b", "c"), is_current=False, runs_revoked=True)
    done = cancel(town, terminate=True)
    assert (done.count, done.terminated, done.running, done.out_of_reach) == (0, 0, 1, 2)
    warnings = " ".join(done.warnings)
    assert "cannot confirm" in warnings
    assert "hand@box discards cancelled tasks until" in warnings
    assert "else@box" not in warnings


def test_a_broker_that_is_away_makes_the_cancel_incomplete(town):
    town["b2"].browser.failure = BrokerUnavailable("It is away.")
    done = cancel(town)
    assert not done.is_complete
    assert "It is away." in done.warnings[0]


def test_an_application_that_is_not_loaded_is_waited_for_or_named(town):
    for house in town:
        house.code.there["late"] = Application(tasks=("late.mail",), consumed=("own",))
    town["b1"].admin.apps.put("late", {"celery_app": "late"})
    town["b1"].admin.instances.put("late", "w2", {}, branch="b2")
    town["b1"].admin.apps.put("broken", {"celery_app": "missing"})
    town.gossip()
    town["b2"].browser.tasks = [OpenTask("a", "late.mail", "own")]
    assert cancel(town, apps=("late",)).count == 1
    done = cancel(town, apps=("broken",))
    assert not done.is_complete
    assert done.warnings == (
        "The application of broken does not load, so its queues are not known.",
    )


def test_rabbitmq_is_not_searched_for_one_id(town):
    browser = town["b2"].browser
    browser.must_take, browser.tasks = True, list(mails("a", "b"))
    done = town["b1"].operator.task_cancelling.cancel("a")
    assert (done.count, browser.taken, cancelled(town)) == (0, 0, {"a"})
    assert (done.outcome, done.is_complete) == ("not-searched", True)
