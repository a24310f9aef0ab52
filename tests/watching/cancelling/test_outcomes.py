"""A cancel says what has become of its tasks, and claims nothing that it does not know."""

import pytest

from cyme.errors import BrokerUnavailable, Unavailable
from cyme.models.open_tasks import CancelOutcome
from cyme.watching.cancelling import waiting
from cyme.watching.listing.filters import TaskFilter
from tests.controller.house import BROKER, OPERATOR
from tests.doubles import stub
from tests.watching.cancelling.scene import W1, task

A = frozenset("a")


def cancel(scene, **options):
    done = scene.cancelling.cancel("a", **options)
    return done.outcome, done.count, done.is_complete


def meanwhile(scene, kind):
    """Let an event of the task arrive after its search, when the workers are asked."""
    holdings = scene.surveys.holdings

    def ask(*arguments, **named):
        scene.clock.advance(1)
        scene.hear("a", kind, at=scene.clock.wall())
        return holdings(*arguments, **named)

    scene.surveys.holdings = ask


def test_a_task_in_a_queue_is_cancelled_once(scene):
    scene.browser.tasks = [task("a")]
    assert cancel(scene) == ("waiting", 1, True)
    assert cancel(scene) == ("already-cancelled", 0, True)


def test_a_task_that_only_events_show_is_cancelled_once(scene):
    scene.hear("a", "sent", node="sender@box")
    assert cancel(scene) == ("waiting", 1, True)
    assert cancel(scene) == ("already-cancelled", 0, True)


@pytest.mark.parametrize(
    ("outcome", "expected"),
    [
        (CancelOutcome(), ("discarded", 1, True)),
        (CancelOutcome(running=A), ("running", 0, False)),
        (CancelOutcome(ended=A), ("ended", 0, False)),
        (CancelOutcome(out_of_reach=A), ("uncertain", 0, False)),
    ],
)
def test_the_worker_that_had_a_task_says_what_became_of_it(scene, outcome, expected):
    scene.holds(task("a"))
    scene.surveys.cancel_outcomes[W1] = outcome
    assert cancel(scene) == expected


@pytest.mark.parametrize(
    ("outcome", "terminate", "expected"),
    [
        (CancelOutcome(running=A), False, ("running", 0, True)),
        (CancelOutcome(terminated=A), True, ("terminated", 1, True)),
        (CancelOutcome(), True, ("ended", 0, False)),
    ],
)
def test_a_running_task_goes_on_or_ends(scene, outcome, terminate, expected):
    scene.holds(task("a", runs=True))
    scene.surveys.cancel_outcomes[W1] = outcome
    assert cancel(scene, terminate=terminate) == expected


def test_a_task_that_was_on_its_way_to_its_worker_is_found_running(scene):
    scene.surveys.cancel_outcomes[W1] = CancelOutcome(running=A)
    assert cancel(scene) == ("running", 0, False)


@pytest.mark.parametrize(("kind", "word"), [("started", "running"), ("succeeded", "ended")])
def test_events_show_that_a_plain_worker_has_begun_a_task(scene, kind, word):
    scene.hear("a", "sent", node="sender@box")
    scene.holds(is_current=False)
    meanwhile(scene, kind)
    assert cancel(scene) == (word, 0, False)


@pytest.mark.parametrize(
    ("kind", "expected"), [("succeeded", ("ended", 0, False)), ("revoked", ("discarded", 1, True))]
)
def test_a_task_that_only_its_last_event_shows_has_that_outcome(scene, kind, expected):
    meanwhile(scene, kind)
    assert cancel(scene) == expected


def test_the_run_of_an_earlier_message_with_that_id_is_not_the_outcome(scene):
    scene.hear("a", "received")
    scene.holds(task("a"))
    scene.surveys.cancel_outcomes[W1] = CancelOutcome(ended=A)
    meanwhile(scene, "revoked")
    assert cancel(scene) == ("discarded", 1, True)


def test_an_id_that_nobody_knows_is_only_remembered(scene):
    assert [cancel(scene), cancel(scene)] == [("not-found", 0, True)] * 2
    assert scene.ids == {"a"}


def test_an_id_may_be_at_a_worker_that_does_not_answer(scene):
    scene.browser.must_take = True
    scene.surveys.held.clear()
    assert cancel(scene) == ("not-searched", 0, True)


def test_a_broker_that_is_not_reached_leaves_a_doubt(scene):
    scene.browser.tasks = [task("a")]
    scene.controls.down.add(BROKER.url)
    assert cancel(scene) == ("uncertain", 1, False)


def test_a_history_that_does_not_answer_leaves_a_doubt(scene):
    stub(scene.service.telemetry.queries, "search", side_effect=Unavailable("It is busy."))
    (warning,) = scene.cancel(names=("pay",)).warnings
    assert "history of b1 did not answer" in warning


def search(scene, *, may_take=False, **wanted):
    searching = scene.service.waiting_search
    return searching.search(TaskFilter(**wanted), may_take=may_take, caller=OPERATOR)


def test_a_search_lists_the_waiting_tasks_and_cancels_none(scene):
    scene.browser.tasks = [task("a"), task("b"), task("c", "mail")]
    scene.holds(task("d"), task("e", runs=True))
    found = search(scene, apps=("shop",), queues=("orders",), limit=9)
    assert [(it.uuid, it.worker) for it in found.tasks] == [("a", None), ("b", None), ("d", W1)]
    assert (found.notes, scene.ids, scene.controls.calls_of("revoke")) == ((), set(), [])
    found = search(scene, apps=("shop",), queues=("orders",), limit=1)
    assert (len(found.tasks), found.count) == (1, 3)


def test_a_search_changes_messages_only_on_request(scene):
    scene.browser.must_take = True
    scene.browser.tasks = [task("a")]
    found = search(scene, apps=("shop",))
    assert (found.count, found.notes) == (0, ("Not read: 1 message in orders.",))
    assert scene.browser.taken == 0
    assert search(scene, apps=("shop",), may_take=True).count == 1


def test_a_search_names_a_broker_that_it_cannot_read(scene):
    scene.browser.failure = BrokerUnavailable("It is down.")
    (note,) = search(scene, apps=("shop",)).notes
    assert note.endswith("It is down.")


def test_a_list_of_all_counts_the_messages_that_it_does_not_read(scene, monkeypatch):
    monkeypatch.setattr(waiting, "READ_FOR_LIST", 2)
    scene.browser.tasks = [task(each) for each in "abcde"]
    found = search(scene, apps=("shop",), limit=1)
    assert (found.tasks[0].uuid, found.count, found.notes) == ("a", 5, ())
    assert scene.browser.needed.first == 2
    assert search(scene, apps=("shop",), names=("mail",)).count == 0
    scene.cancelled.add({"e": scene.clock.wall()})
    assert search(scene, apps=("shop",)).count == 4


def test_only_arguments_that_are_shown_decide_which_messages_are_read(scene):
    def word(**more):
        search(scene, apps=("shop",), text="Order=47", in_arguments=True, **more)
        return scene.browser.needed.word

    assert word() == ""
    scene.admin.apps.put("shop", {"show_arguments": True})
    assert (word(), word(queues=("foreign",))) == ("order", "")
