"""Which signs count for the facts and the advice about watched workers."""

import pytest

from cyme.models.inspection import WorkerAnswer
from cyme.models.running_workers import Deliveries, Life, Presence
from cyme.models.status import InstanceState
from cyme.models.task_events import TaskEventKind
from cyme.values import replace
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.diagnosis.rules import unreported
from cyme.watching.diagnosis.rules.case import Case
from cyme.watching.diagnosis.rules.findings import Cause
from cyme.watching.diagnosis.rules.inputs import LeftTask, NameFacts, QueueProgress
from cyme.watching.diagnosis.rules.remedies import Remedy, RemedyAction
from cyme.watching.diagnosis.rules.watched import (
    Signs,
    most_doubtful_first,
    names_of_several,
    queues_by_node,
    tasks_left_behind,
    watched_workers,
)
from cyme.watching.diagnosis.rules.watched_advice import for_watched
from cyme.watching.history.missing_periods import Reason, Span
from cyme.watching.ledger.outcomes import NameOutcomes
from cyme.watching.ledger.seen_workers import WorkerSeen
from cyme.worker_protocol.additions import ADDITIONS
from tests.rules.diagnosis.builders import (
    NOW,
    active,
    facts,
    reserved,
    supervised,
    troubled,
    watched,
    worker,
)
from tests.rules.diagnosis.evidence.builders import (
    case,
    finding,
    named,
    said,
    stopped_worker,
    stranger,
    task,
    with_bulk,
)

ORDERS = {"queues": ("orders",), "lasting_queues": ("orders",), "slots": 1}
ANSWER = WorkerAnswer(queues=("orders",), slots=1)
SHOP = frozenset({"shop"})


def running(node="c@a", **fields):
    return stranger(node, **ORDERS | {"began_at": NOW - 900, "seen_at": NOW} | fields)


def gone(node="c@a", ago_s=100, **fields):
    times = {"began_at": NOW - ago_s - 10, "seen_at": NOW - ago_s}
    return running(node, state=Presence.GONE, **times | fields)


def described(*workers, answers=(), dropped=()):
    return list(watched_workers(workers, Signs(dict.fromkeys(answers, ANSWER), {}), NOW, dropped))


def test_the_events_of_a_worker_without_a_namesake_are_those_of_its_node():
    tasks = [task("started", worker="c@a", worker_id="c@a")]
    assert Signs.of([running()], {}, tasks, {}, NOW).events == {}


def test_a_name_is_shared_by_several_running_and_identified_workers():
    workers = [
        running("c@a", is_identified=True),
        running("c@a", is_identified=True),
        running("c@b", is_identified=True),
        gone("c@b", is_identified=True),
        running("c@c"),
        running("c@c"),
    ]
    assert names_of_several(workers) == {"c@a"}


def test_a_worker_that_has_named_no_queues_yet_has_those_of_its_predecessor():
    successor = stranger("c@a", seen_at=NOW - 200)
    assert queues_by_node([successor, gone()]) == {"c@a": {"orders"}}


def test_the_worker_with_the_oldest_running_task_is_asked_first():
    by_node = {"c@a": WorkerSeen([active(5), reserved()]), "c@b": WorkerSeen([active(50)])}
    assert most_doubtful_first([running(), running("c@b")], by_node, set()) == ["c@b", "c@a"]


def test_an_earlier_worker_that_has_ended_is_only_a_name_of_its_successor():
    [heir] = described(gone(began_at=NOW - 2000), running("c@b"))
    assert (heir.instance, heir.earlier) == ("c@b", {"c@a"})


GAP = [Span(NOW - 200, NOW, Reason.EVENTS_DROPPED)]


def test_a_gap_in_the_events_changes_only_the_end_of_a_lost_worker_that_does_not_answer():
    assert described(gone(is_lost=True), dropped=GAP)[0].reason.endswith("last events are missing")
    assert described(gone(), dropped=GAP)[0].reason == "has shut down"
    [answering] = described(gone(is_lost=True), answers=["c@a"], dropped=GAP)
    assert answering.state is InstanceState.RUNNING


def test_old_deaths_do_not_count():
    deaths = (Life(NOW - 900, NOW - 800), Life(NOW - 200, NOW - 100))
    assert described(running(deaths=deaths))[0].deaths_s == (100,)


@pytest.mark.parametrize(
    ("ages_s", "is_lost", "expected"),
    [
        ((300, 200, 100), False, True),
        ((300, 200, 100), True, False),
        ((700, 200, 100), False, False),
    ],
)
def test_workers_are_on_demand_after_three_recent_shutdowns(ages_s, is_lost, expected):
    family = [gone(f"c@{each}", each, is_lost=is_lost) for each in ages_s]
    assert described(*family)[-1].is_on_demand is expected


def test_a_new_worker_is_starting_until_it_answers():
    new = stranger("c@a", began_at=NOW - 5, seen_at=NOW)
    assert described(new)[0].state is InstanceState.STARTING
    assert described(new, answers=["c@a"])[0].state is InstanceState.RUNNING


def test_a_task_that_was_left_behind_is_no_note_if_it_is_stranded_or_old():
    left = LeftTask(uuid="t9", name="mail", at_s=100.0)
    assert said(tasks_left_behind, facts(left=(left,)))
    assert not said(tasks_left_behind, facts(left=(left,), stranded=(troubled(),)))
    assert not said(tasks_left_behind, facts(left=(replace(left, at_s=700.0),)))


def advised(action, *workers, nodes=(), cause=Cause.TASK_FLOODS, apps=SHOP):
    found = finding(cause, app="shop", remedy=Remedy(action, "shop", nodes, name="mail", size=1))
    return for_watched(facts(*workers, watched_apps=apps), found)


def test_the_remedy_for_an_instance_stays_as_it_is():
    assert (
        advised(RemedyAction.RESTART, worker(), nodes=("w1",), apps=frozenset()).command
        == "cyme restart w1"
    )


ATTACHED = watched(worker("c@a"), ADDITIONS)


@pytest.mark.parametrize(
    ("other", "nodes", "works"),
    [
        (watched(worker("c@b")), (), False),
        (watched(worker("c@b")), ("c@a",), True),
        (watched(worker("c@b", app="blog")), (), True),
        (replace(worker(), model=replace(supervised(), additions=())), (), True),
    ],
    ids=["plain", "not named", "of another app", "an instance"],
)
def test_a_remedy_needs_its_addition_only_on_the_watched_workers_that_it_concerns(
    other, nodes, works
):
    found = advised(RemedyAction.LIMIT_AT_ONCE, ATTACHED, other, nodes=nodes)
    assert (found.remedy is not None) is works


def test_a_retry_keeps_its_own_advice():
    assert advised(RemedyAction.RETRY, ATTACHED, cause=Cause.TASKS_FAILING).advice == ""


def test_only_a_named_worker_that_answers_can_be_inspected():
    def command(holder):
        return advised(RemedyAction.RESTART, holder, nodes=("c@a",)).command

    assert command(ATTACHED) == "cyme inspect c@a active"
    assert command(watched(worker("c@a", answers=False))) == ""
    assert command(watched(worker("c@b", earlier=frozenset({"c@a"})))) == ""


def test_messages_have_vanished_only_lately_and_from_the_queues_that_show_it():
    def vanished(ago_s):
        own = worker("c@a", vanished={"orders": (NOW - ago_s, NOW - 10), "bulk": ()})
        known = with_bulk(facts(watched(own), watched(worker("c@b", queues=("bulk",))), depth=0))
        return unreported.messages_vanish(Case.of(known, known.queues[0]))

    assert vanished(30).instances == ("c@a",)
    assert vanished(700) is None


def steady(queue="orders", ago_s=100, span_s=100, arrivals=100):
    times = {"first_at": NOW - ago_s - span_s, "arrived_at": NOW - ago_s}
    return named(queue=queue, arrivals=arrivals, longest_gap_s=1.0, **times)


@pytest.mark.parametrize(
    ("name", "depth", "is_asked"),
    [
        (steady(), 0, True),
        (steady(), 5, False),
        (steady("bulk"), 0, False),
        (steady(arrivals=9), 0, False),
        (steady(span_s=1), 0, False),
        (steady(ago_s=5), 0, False),
        (steady(ago_s=700), 0, False),
    ],
    ids=["stopped", "may wait", "another queue", "few", "one burst", "just seen", "long ago"],
)
def test_only_a_steady_name_that_has_lately_stopped_may_be_dropped(name, depth, is_asked):
    known = facts(watched(worker("c@a")), depth=depth, names=(name,))
    assert bool(said(unreported.unexplained_absences, known)) is is_asked


def test_a_stopped_worker_cannot_have_taken_unreported_deliveries():
    counts = [(150, 0), (110, 0), (50, 60), (0, 110)]
    own = worker("c@a", deliveries=tuple(Deliveries(NOW - ago_s, it) for ago_s, it in counts))
    absent = case(watched(own), stopped_worker(is_heard=False), depth=0, names=(steady(),))
    assert unreported.deliveries_unreported(absent).cause is Cause.MESSAGE_REFUSED


def test_silent_ends_of_a_watched_name_that_used_to_succeed_point_to_the_result_backend():
    outcomes = NameOutcomes()
    for uuid in map(str, range(5)):
        task = SeenTask(uuid, TaskEventKind.UNKNOWN, NOW, worker="c@a", heard_at=NOW - 30)
        outcomes.silent_ends[uuid] = task
    known = {"names": (NameFacts(name="mail", outcomes=outcomes),), "longest_s": {"mail": 1.0}}
    own = worker("c@a")
    found = unreported.outcomes_missing(case(watched(own), **known))
    assert (found.cause, len(found.tasks)) == (Cause.NO_PROGRESS, 5)
    [silent] = unreported.silent_ends(facts(watched(own), **known))
    assert silent.unless(found)
    assert not unreported.outcomes_missing(case(watched(own), names=known["names"]))
    assert not unreported.outcomes_missing(case(own, **known))
    others_end = {"orders": QueueProgress(ended_at=NOW)}
    assert not unreported.outcomes_missing(case(watched(own), **known, progress=others_end))


@pytest.mark.parametrize(
    ("ages_s", "stays"),
    [((5,), True), ((100,), False), ((300, 200, 100), True)],
    ids=["it has just died", "it died once", "it keeps dying"],
)
def test_a_dead_worker_whose_queue_is_served_stays_only_for_its_deaths(ages_s, stays):
    deaths = tuple(Life(NOW - each - 10, NOW - each) for each in ages_s)
    both = running("c@b", queues=("orders", "bulk"), lasting_queues=("orders", "bulk"))
    found = described(gone(ago_s=ages_s[-1], is_lost=True, deaths=deaths), both)
    assert ("c@a" in {each.instance for each in found}) is stays


def test_a_silent_worker_keeps_its_messages_if_it_has_announced_that():
    assert described(running(additions=("reliable-fetch",)))[0].keeps_messages
    assert not described(running())[0].keeps_messages
