"""Watched workers that take messages, and do not report what became of them."""

import pytest

from cyme.models.broker import REDIS
from cyme.models.task_events import TaskEvent, TaskEventKind
from cyme.values import replace
from cyme.watching.diagnosis.rules import accounts
from cyme.watching.diagnosis.rules.case import Case
from cyme.watching.diagnosis.rules.findings import Cause
from cyme.watching.diagnosis.rules.inputs import NameFacts, QueueFacts, QueueProgress
from cyme.watching.diagnosis.rules.unreported import messages_vanish
from cyme.watching.workers.roster import Roster
from tests.rules.diagnosis.builders import facts
from tests.rules.diagnosis.test_watched import Watch, cannot_tell, is_well


def passes(watch, times, events=lambda _: 0):
    for number in range(times):
        idle = watch.wait(15).roster.note_work(watch.heard(), {"c@a": events(number)})
        watch.roster.note_passed(idle, watch.now)
    return watch


def test_messages_that_pass_an_idle_worker_are_a_finding_until_it_works():
    watch = passes(Watch().start("c@a").wait(30), 2)
    assert is_well(watch.why())
    (found,) = passes(watch, 1).why().findings
    assert (found.cause, found.queue) == (Cause.MESSAGE_REFUSED, "orders")
    assert found.advice.startswith("Read the log of c@a")
    assert is_well(watch.why(progress={"orders": QueueProgress(ended_at=watch.now)}))
    assert is_well(passes(watch, 1, events=lambda _: 3).why())


def test_messages_that_a_worker_reports_or_may_have_taken_have_not_vanished():
    assert is_well(passes(Watch().start("c@a").wait(30), 5, events=lambda n: n).why())
    watch = Watch(pool="solo").start("c@a").start("c@b").wait(30)
    watch.silent.add("c@b")
    assert not passes(watch, 5).why().findings


def test_a_worker_that_has_ended_takes_no_message_but_one_that_has_worked_may_have():
    watch = Watch().start("c@a").start("c@b").wait(30)
    roster, heard = watch.roster, watch.heard()
    roster.note_answers(heard, {"c@a": roster.known(heard)[0].profile}, watch.now, watch.now)
    roster.note_connections(["c@b#1"], set(), watch.now + 1)
    roster.note_work(heard, {})
    assert roster.note_work(heard, {}) == {"orders"}
    assert not roster.note_work(heard, {"c@a": 1})
    roster.note_passed({"orders"}, watch.now)
    assert not roster.traces.vanished


def test_queues_that_the_broker_does_not_tell_apart_have_one_finding():
    watch = passes(Watch().start("c@a").wait(30), 3)
    (worker,) = watch.facts()
    both = dict.fromkeys(("mail", "orders"), worker.vanished["orders"])
    worker = replace(worker, queues=frozenset(both), vanished=both)
    queues = tuple(QueueFacts(name=each, depth=0) for each in both)
    known = replace(facts(worker, kind=REDIS), now=watch.now, queues=queues)
    found, nothing = (messages_vanish(Case.of(known, each)) for each in queues)
    assert "in mail or orders" in found.reason
    assert nothing is None


def sending(kinds, polled=((100.0, 0),), *, announces=True):
    """Return the diagnosis after a task every five seconds; ``x`` is one that a worker drops."""
    watch = Watch().start("c@a").wait(60)
    for number, kind in enumerate(kinds):
        events = ["sent"] * announces + ["received", "succeeded"] * (kind == ".")
        for each in map(TaskEventKind, events):
            named = {"name": "pay" if kind == "x" else "mail", "queue": "orders"}
            watch.ledger.take(TaskEvent(each, f"t{number}", "c@a", watch.now, **named), watch.now)
        watch.wait(5)
    known = replace(facts(depth=0), now=watch.now)
    return watch.why(progress=accounts.by_queue(known, watch.ledger.recents, lambda _: polled))


def test_sent_tasks_that_no_worker_reports_are_a_finding_while_others_run():
    assert sending("....").verdict(has_muted=False).startswith("All is well.")
    assert cannot_tell(sending("..x.."))
    assert is_well(sending("x" + "." * 12))
    (found,) = sending(".x.x.x.x.x..").findings
    assert (found.cause, len(found.tasks)) == (Cause.MESSAGE_REFUSED, 5)
    assert found.reason.startswith("Tasks of pay are sent to orders")


def test_tasks_that_were_seen_to_wait_may_have_been_purged():
    assert is_well(sending("xxxxx..", polled=((100.0, 0), (10.0, 5), (5.0, 0))))


def test_all_is_not_called_well_where_a_dropped_message_would_leave_no_sign():
    found = sending(".x.x.x.x.x..", announces=False)
    assert is_well(found)
    for has_muted in (True, False):
        line = found.verdict(has_muted=has_muted)
        assert ("All is well" in line, "task_send_sent_event" in line) == (False, True)


def test_all_is_well_with_idle_workers_only_while_the_broker_shows_that_nothing_arrives():
    watch = Watch().start("c@a").wait(30)

    def is_proved(passed, events=0):
        watch.wait(5).roster.note_work(watch.heard(), {"c@a": events})
        watch.roster.note_passed(passed, watch.now)
        return watch.why().verdict(has_muted=False).startswith("All is well.")

    assert [is_proved(set()) for _ in range(3)] == [False, False, True]
    assert [is_proved(None), is_proved(set())] == [False, True]
    assert [is_proved({"orders"}), is_proved(set())] == [False, False]
    assert [is_proved(set(), events=1) for _ in range(3)] == [False, False, True]


def counting(*periods):
    """Each period has its seconds, whether mail arrives, and the unreported deliveries a second.

    After these, it may name workers that start with it.
    """
    watch, surplus = Watch().start("c@a").wait(30), 0
    for seconds, arrives, per_s, *nodes in periods:
        for node in nodes:
            watch.start(node)
        for _ in range(seconds // 5):
            for number in range(5 * arrives):
                uuid, kind = f"{watch.now}-{number}", TaskEventKind.RECEIVED
                watch.ledger.take(TaskEvent(kind, uuid, "c@a", watch.now, name="mail"), watch.now)
                watch.ledger.recents.forget(uuid)
            surplus += 5 * per_s
            watch.roster.note_deliveries(surplus, watch.now)
            watch.now += 5
    mail = NameFacts(name="mail", queue="orders", outcomes=watch.ledger.outcomes.by_name["mail"])
    return watch.wait(5).why(names=(mail,))


@pytest.mark.parametrize("seconds", [30, 10_000])
def test_unreported_deliveries_in_the_place_of_a_name_are_a_finding_while_they_last(seconds):
    found = counting((40, True, 0), (seconds, False, 1))
    assert found.summary == "The workers of orders drop the messages of mail."
    assert not found.unknown
    assert is_well(counting((40, True, 0), (seconds, False, 1), (120, False, 0)))


@pytest.mark.parametrize(
    "periods",
    [
        pytest.param([(40, True, 0), (60, False, 0)], id="its sender has finished"),
        pytest.param([(40, True, 1), (60, False, 1)], id="another application was at work"),
        pytest.param([(40, True, 0), (60, False, 50)], id="one begins with far more"),
        pytest.param([(40, True, 0), (100, False, 0), (60, False, 2)], id="one begins later"),
    ],
)
def test_a_name_that_has_stopped_is_only_a_question_without_its_deliveries(periods):
    found = counting(*periods)
    assert is_well(found)
    assert "whether mail is still sent" in " ".join(found.unknown)


def test_the_first_deliveries_to_a_new_worker_are_not_dropped():
    found = counting((40, True, 0), (5, False, 1), (25, False, 1, "c@b"))
    assert not found.findings


def test_a_broker_that_counts_no_deliveries_leaves_the_question(monkeypatch):
    monkeypatch.setattr(Roster, "note_deliveries", lambda *_: None)
    found = counting((40, True, 0), (60, False, 1))
    assert is_well(found)
    assert "the log of c@a shows dropped messages" in " ".join(found.unknown)
