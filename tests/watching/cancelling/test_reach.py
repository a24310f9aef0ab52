"""A cancel takes the tasks that its caller has named and no other, and says what it has missed."""

from unittest.mock import create_autospec

import pytest

from cyme.base.text.arguments import Unmasked
from cyme.errors import BrokerUnavailable
from cyme.models.access import Caller, Role
from cyme.models.application import Application
from cyme.models.open_tasks import CancelOutcome, Holdings, OpenTask
from cyme.models.running_workers import WorkerProfile
from cyme.models.task_events import WorkerEvent
from cyme.watching.cancelling import file, run
from cyme.watching.cancelling.search import CancelRequest, Match
from cyme.watching.cancelling.tally import tally
from cyme.watching.listing.filters import TaskFilter
from tests.controller.house import BROKER
from tests.support import WALL_S
from tests.watching.cancelling.scene import W1, task


def test_a_cancel_reaches_only_the_broker_of_its_app(scene):
    scene.browser.tasks = [task("order"), task("letter", "letters")]
    assert (scene.cancel(apps=("shop",)).count, scene.ids) == (1, {"order"})
    assert (scene.cancel(apps=("post",)).count, scene.ids) == (1, {"order", "letter"})


def test_a_dry_run_is_not_recorded(scene):
    scene.browser.tasks = [task("a")]
    assert scene.cancel(dry_run=True).count == 1
    assert "tasks.cancelled" not in scene.kinds()


def test_a_confirmed_search_leaves_later_matches_alone(scene):
    scene.browser.tasks = [task("counted")]
    selection = scene.cancel(text="pay", dry_run=True).selection
    scene.browser.tasks.append(task("later"))
    scene.hear("later, by its event", "received")
    scene.cancel(text="pay", selection=selection)
    assert scene.ids == {"counted"}


def test_a_cancel_of_one_queue_counts_no_message_of_another(scene):
    scene.browser.must_take = True
    scene.browser.tasks = [task("a"), task("b", "mail")]
    assert scene.cancel(apps=("shop",), queues=("mail",), dry_run=True).count == 1


def test_a_dry_run_promises_no_more_than_its_limit_allows(scene):
    scene.browser.must_take = True
    scene.browser.tasks = [task("a"), task("b")]
    forecast = scene.cancel(limit=1, dry_run=True)
    assert (forecast.count, forecast.unread) == (0, 2)


def test_a_cancel_at_one_worker_takes_no_message_from_a_queue(scene):
    scene.browser.must_take = True
    scene.cancel(instances=("w1",))
    assert scene.browser.taken == 0


def test_a_message_of_another_application_on_the_same_redis_is_left_alone(scene):
    scene.shows_taken(task("foreign", queue=""))
    assert (scene.cancel().count, scene.ids) == (0, set())


def test_an_id_cannot_add_another_line_to_the_file_of_cancels(scene):
    scene.browser.tasks = [task("a"), task("b\n17 innocent")]
    assert (scene.cancel().out_of_reach, scene.ids) == (1, {"a"})


def test_a_running_task_whose_message_redis_still_shows_is_not_counted(scene):
    scene.hear("a", "started")
    scene.browser.tasks = [task("a")]
    done = scene.cancel()
    assert (done.count, done.running) == (0, 1)


def test_a_task_that_ends_during_the_search_is_not_cancelled(scene, monkeypatch):
    def holdings(*_, **__):
        scene.hear("a", "succeeded")
        return scene.surveys.held

    scene.hear("a", "started")
    monkeypatch.setattr(scene.surveys, "holdings", holdings)
    scene.cancel()
    assert scene.ids == set()


def test_the_answer_of_a_worker_overrules_an_earlier_event(scene):
    scene.hear("a", "received")
    scene.holds(task("a", runs=True))
    scene.cancel(states=("RECEIVED",))
    assert scene.ids == set()


def test_a_task_that_seems_gone_is_cancelled_and_not_counted(scene):
    scene.hear("a", "received")
    done = scene.cancel()
    assert (done.count, done.warnings, scene.ids) == (0, (), {"a"})


def test_ended_tasks_do_not_use_up_the_limit(scene):
    scene.hear("a", "received")
    scene.clock.advance(1)
    scene.hear("b", "succeeded")
    scene.cancel(states=("RECEIVED", "SUCCESS"), limit=1)
    assert scene.ids == {"a"}


def test_a_task_of_a_silent_worker_is_counted_by_one_cancel_only(scene):
    scene.surveys.held.clear()
    scene.hear("a", "received")
    assert [scene.cancel().count for _ in range(2)] == [1, 0]


def test_a_task_that_only_events_show_is_cancelled_on_its_own_broker(scene):
    scene.hear("sent", "sent", node="sender@box")
    scene.hear("foreign", "sent", node="sender@box", queue="of another cluster")
    scene.cancel()
    assert scene.ids == {"sent"}


def test_a_task_of_an_unmanaged_worker_needs_no_known_queue(scene):
    scene.surveys.workers["hand@box"] = WorkerProfile(queues=("unknown",))
    scene.hear("a", "received", node="hand@box", queue="unknown")
    scene.cancel()
    assert scene.ids == {"a"}


def test_a_failed_task_is_cancelled_only_if_the_broker_will_repeat_it(scene):
    for uuid in ("again", "over"):
        scene.hear(uuid, "failed")
    scene.surveys.rejected_ids = {"again"}
    scene.cancel(states=("STARTED",))
    assert scene.ids == set()
    scene.cancel()
    assert scene.ids == {"again"}


def test_a_rejected_task_that_runs_again_counts_as_running(scene):
    scene.hear("a", "started")
    scene.surveys.rejected_ids = {"a"}
    assert scene.cancelling.cancel("a").running == 1


def test_workers_that_do_not_run_leave_no_doubt(scene):
    scene.browser.must_take = True
    scene.surveys.workers["hand@box"] = WorkerProfile(queues=("orders",))
    scene.hear("a", "failed", node="hand@box")
    scene.service.running_workers.unsupervised()
    scene.surveys.workers.clear()
    scene.clock.advance(60)
    scene.listeners.deliver(BROKER, WorkerEvent("hand@box", scene.clock.wall(), online=False))
    assert scene.cancel().warnings == ()


def test_a_token_for_all_apps_cancels_in_a_shared_queue(scene):
    scene.declare("orders", app="blog")
    scene.browser.tasks = [task("a")]
    assert scene.cancel(caller=Caller(Role.OPERATOR, "ci", app="shop")).count == 0
    assert scene.cancel().count == 1


def test_a_task_of_another_app_in_a_shared_queue_stays(scene):
    scene.declare("orders", app="blog")
    scene.find_application.answer_with(lambda _, app: Application(tasks=(app.name,)))
    scene.browser.tasks = [OpenTask(app, app, "orders") for app in ("shop", "blog")]
    scene.cancel(apps=("blog",))
    assert scene.ids == {"blog"}


def test_a_search_in_whole_arguments_leaves_no_doubt(scene):
    scene.admin.apps.put("shop", {"show_arguments": True})
    scene.browser.tasks = [task("a", unmasked=Unmasked("(1,)"))]
    scene.holds(task("a"))
    assert scene.cancel(text="order 17", in_arguments=True).warnings == ()


def test_a_reserved_task_whose_arguments_nobody_has_shown_leaves_a_doubt(scene):
    scene.admin.apps.put("shop", {"show_arguments": True})
    scene.holds(task("a"))
    done = scene.cancel(text="order 17", in_arguments=True)
    assert (done.count, done.out_of_reach, done.is_complete) == (0, 1, False)


def test_tasks_that_wait_for_a_limit_are_cancelled_by_their_queue(scene):
    scene.has_lines({"line 1": "orders", "line 2": "mail"})
    scene.browser.tasks = [task("a", "line 1"), task("b", "line 2")]
    scene.shows_taken(task("foreign", queue=""))
    done = scene.cancel(queues=("orders",))
    assert (done.count, done.warnings, scene.ids) == (1, (), {"a"})


def test_a_line_is_counted_only_for_its_queue_and_its_broker(scene):
    scene.has_lines({"line 1": "orders", "line 2": "mail"})
    scene.browser.must_take = True
    scene.browser.tasks = [task("a", "line 1"), task("b", "line 2")]
    forecast = scene.cancel(queues=("orders",), dry_run=True)
    assert (forecast.count, forecast.unread) == (1, 0)


def test_a_limit_without_lines_costs_no_pass_at_the_broker(scene):
    scene.has_lines({})
    scene.browser.must_take = True
    scene.cancel(apps=("shop",))
    assert scene.browser.taken == 1


def test_only_cancels_of_tasks_that_are_gone_make_room(scene, monkeypatch):
    monkeypatch.setattr(file, "COUNT_MAX", 3)
    scene.cancelled.add({"waits": WALL_S - 2 * file.RECENT_S, "gone": WALL_S - 2, "g": WALL_S - 1})
    scene.browser.tasks = [task("waits"), task("member", groups=("g",)), task("new")]
    (warning,) = scene.cancel().warnings
    assert "Cyme forgets 1 task cancelled within the last day" in warning
    assert scene.ids == {"waits", "g", "new"}


def test_a_branch_alone_keeps_its_cancels(scene):
    scene.cancelled.add({"a": WALL_S})
    scene.cancelling.learn()
    assert scene.ids == {"a"}


@pytest.mark.parametrize(
    ("can_terminate", "outcomes", "words"),
    [
        (False, {}, "pool cannot end a task"),
        (True, {}, "does not answer"),
        (True, {W1: CancelOutcome(ending=frozenset("a"))}, "kept running"),
        (True, {W1: CancelOutcome()}, "An earlier worker"),
    ],
)
def test_a_task_that_was_not_ended_has_its_reason(can_terminate, outcomes, words):
    matches = {"a": Match(task("a", runs=True), W1)}
    holdings = {W1: Holdings(can_terminate=can_terminate)}
    (warning,) = tally(CancelRequest(terminate=True), matches, holdings, outcomes, []).warnings
    assert words in warning


def test_a_running_task_that_ends_by_itself_is_not_counted(scene):
    scene.holds(task("a", runs=True))
    done = scene.cancel()
    assert (done.count, done.running) == (0, 0)


def test_only_a_worker_that_still_ends_a_task_is_asked_again(scene, monkeypatch):
    stages = [CancelOutcome(ending=frozenset("a")), CancelOutcome(terminated=frozenset("a"))]
    outcomes = create_autospec(scene.surveys.outcomes, side_effect=[{W1: it} for it in stages])
    monkeypatch.setattr(scene.surveys, "outcomes", outcomes)
    scene.holds(task("a", runs=True))
    assert scene.cancelling.cancel_all(TaskFilter(), terminate=True).terminated == 1
    assert outcomes.call_count == 2


def test_a_task_from_before_the_time_range_stays(scene):
    scene.hear("a", "received")
    scene.cancel(since=WALL_S + 1)
    assert scene.ids == set()


def test_a_task_that_has_just_ended_is_not_counted_by_its_leader(scene):
    scene.browser.must_take = True
    scene.hear("a", "succeeded")
    assert scene.cancelling.cancel_on_broker_here(BROKER, CancelRequest(uuid="a")).count == 0


def test_a_task_that_events_know_is_cancelled_without_reading_a_queue(scene):
    scene.hear("a", "sent", node="sender@box")
    scene.browser.failure = BrokerUnavailable("It must not be read.")
    done = scene.cancelling.cancel_on_broker_here(BROKER, CancelRequest(uuid="a"))
    assert (done.count, done.warnings) == (1, ())


def test_waiting_tasks_are_cancelled_without_a_pause_in_which_they_could_start(scene, monkeypatch):
    monkeypatch.setattr(run, "EVENT_S", 6.0)  # longer than the request may take
    scene.hear("a", "received")
    assert scene.cancel().is_complete


def test_the_broken_code_of_another_app_does_not_concern_a_cancel(scene):
    scene.admin.apps.put("broken", {"celery_app": "missing"})
    assert scene.cancel(apps=("shop",)).warnings == ()


def test_each_queue_that_must_not_be_read_has_its_own_reason(scene):
    scene.browser.tasks = [task("a"), task("b", "mail")]
    scene.browser.unreadable = {"orders": "It is fragile.", "mail": "It is a stream."}
    first, second = scene.cancel().warnings
    assert "1 message in orders. It is fragile." in first
    assert "1 message in mail. It is a stream." in second


def test_an_earlier_cancel_is_not_prolonged_while_there_is_room(scene):
    scene.cancelled.add({"earlier": WALL_S - 9})
    scene.browser.tasks = [task("earlier"), task("new")]
    scene.cancel()
    assert scene.cancelled.moments.items() >= {("earlier", WALL_S - 9), ("new", WALL_S)}


def test_a_queue_that_may_have_further_messages_makes_a_cancel_incomplete(scene):
    scene.browser.unreadable = {"orders": "It may have more."}
    done = scene.cancel()
    assert (done.warnings, done.is_complete) == (("It may have more.",), False)
