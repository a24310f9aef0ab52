"""Who may cancel, and which tasks and workers a cancel takes up."""

from contextlib import contextmanager

import pytest

from cyme.errors import Forbidden
from cyme.models.open_tasks import Holdings
from cyme.models.records import Broker
from cyme.models.running_workers import Presence, RunningWorker
from cyme.models.task_events import TaskEvent, TaskEventKind
from cyme.values import replace
from cyme.watching.cancelling.search import CancelRequest
from cyme.watching.listing.filters import TaskFilter
from tests.controller.house import BROKER
from tests.doubles import spy
from tests.support import WALL_S
from tests.watching.cancelling.test_cancelling import W1, cancel, cancelled, mails, town  # noqa: F401 - a fixture

# ruff: noqa: F811 - the tests take the imported fixture


@pytest.mark.parametrize(
    "call",
    [
        lambda it: it.cancel("a"),
        lambda it: it.cancel_all(TaskFilter()),
        lambda it: it.cancel_on_broker_here(BROKER, CancelRequest(uuid="a")),
        lambda it: it.keep_cancelled_here(("a",), WALL_S),
    ],
    ids=["by id", "by filter", "on a broker", "from a branch"],
)
def test_a_viewer_may_not_cancel(town, call):
    town["b2"].browser.tasks = list(mails("a"))
    with pytest.raises(Forbidden, match="cancel tasks"):
        call(town["b2"].viewer.task_cancelling)
    assert cancelled(town) == set()


def hear(town, kind, node=W1, **more):
    event = TaskEvent(TaskEventKind(kind), "a", node, WALL_S, name="shop.mail", **more)
    town["b2"].listeners.deliver(BROKER, event)


@pytest.mark.parametrize(("terminate", "listed"), [(False, ["a"]), (True, ["a", "b"])])
def test_a_running_task_is_listed_only_if_it_is_to_be_ended(town, terminate, listed):
    town["b2"].surveys.held[W1] = Holdings(tasks=(*mails("a"), *mails("b", runs=True)))
    assert [each.uuid for each in cancel(town, dry_run=True, terminate=terminate).tasks] == listed


def test_a_listed_task_has_the_arguments_of_its_events(town):
    hear(town, "received", args="(7,)")
    town["b2"].surveys.held[W1] = Holdings(tasks=mails("a"))
    assert [each.args for each in cancel(town, dry_run=True).tasks] == ["(7,)"]


def test_a_task_that_has_ended_is_not_counted_at_a_broker(town):
    hear(town, "succeeded")
    town["b2"].browser.must_take = True
    town["b2"].browser.tasks = list(mails("x"))
    request = CancelRequest(uuid="a", dry_run=True)
    assert town["b2"].operator.task_cancelling.cancel_on_broker_here(BROKER, request).count == 0


def test_a_task_that_only_the_events_show_must_be_in_the_time_range(town):
    hear(town, "received")
    del town["b2"].surveys.held[W1]
    assert cancel(town, since=WALL_S - 10, dry_run=True).count == 1
    assert cancel(town, since=WALL_S + 10, dry_run=True).count == 0


def test_failed_tasks_are_not_searched_while_the_broker_returns_none(town):
    matching = spy(town["b2"].service.task_reports, "matching")
    cancel(town, dry_run=True)
    assert matching.call_count == 1


def test_a_task_of_an_app_is_counted_although_its_worker_is_gone(town):
    hear(town, "started")
    reports = town["b2"].service.task_reports
    [seen] = reports.matching(TaskFilter())
    reports.matching = lambda _wanted: [replace(seen, worker="w9@b9")]
    assert cancel(town, dry_run=True).running == 1


def test_an_attached_worker_that_no_survey_has_asked_is_not_taken_for_a_plain_one(town):
    new = RunningWorker(
        node="new@box", state=Presence.RUNNING, queues=("orders",), is_identified=True
    )
    town["b2"].service.running_workers.unsupervised_on = lambda *_, **__: [new]
    town["b2"].surveys.held["new@box"] = Holdings()
    assert cancel(town, dry_run=True).warnings == ()


def test_each_worker_is_asked_with_its_own_login(town):
    other = Broker(BROKER.url.replace("://", "://other"))
    town["b1"].admin.instances.put(
        "shop", "w2", {"broker": other, "queues": ["orders"]}, branch="b2"
    )
    town.gossip()
    town["b2"].supervisor.runs("w2", 8)
    holdings = spy(town["b2"].surveys, "holdings")
    cancel(town, dry_run=True)
    assert sorted(each.args[1] for each in holdings.call_args_list) == [[W1], ["w2@b2"]]


def test_earlier_ids_keep_their_time_while_there_is_room(town):
    town["b2"].browser.tasks = list(mails("a"))
    cancel(town)
    for house in town:
        house.clock.advance(9)
    town["b2"].browser.tasks = list(mails("a", "b"))
    cancel(town)
    moments = town["b2"].cancelled.moments
    assert (moments["a"], moments["b"]) == (WALL_S, WALL_S + 9)


def test_an_application_that_does_not_load_does_not_concern_the_cancel_of_another_app(town):
    town["b1"].admin.apps.put("broken", {"celery_app": "missing"})
    town.gossip()
    assert cancel(town, apps=("shop",)).warnings == ()


def test_the_messages_go_back_only_after_the_workers_were_told(town):
    leader, revokes = town["b2"], []
    leader.browser.must_take, leader.browser.tasks = True, list(mails("a"))
    browse = leader.browser.browse

    @contextmanager
    def noting_the_end(*arguments, **options):
        with browse(*arguments, **options) as waiting:
            yield waiting
        revokes.append(len(leader.controls.calls_of("revoke")))

    leader.browser.browse = noting_the_end
    cancel(town, names=("shop.mail",))
    assert revokes == [1]
