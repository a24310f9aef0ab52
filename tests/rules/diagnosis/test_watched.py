"""The workers of ``cyme watch``, from their events and answers to the diagnosis."""

import re

import pytest

from cyme.models.broker import REDIS
from cyme.models.inspection import DeliveredTask, Inspection, WorkerAnswer
from cyme.models.running_workers import Announcement, WorkerProfile
from cyme.models.task_events import TaskEvent, TaskEventKind, WorkerEvent
from cyme.values import replace
from cyme.watching.diagnosis.rules.additions import additions_missing
from cyme.watching.diagnosis.rules.backlog import Backlog
from cyme.watching.diagnosis.rules.diagnose import diagnose
from cyme.watching.diagnosis.rules.findings import Cause
from cyme.watching.diagnosis.rules.inputs import DoubledSchedule, QueueProgress, WorkerFacts
from cyme.watching.diagnosis.rules.seen import stranded
from cyme.watching.diagnosis.rules.watched import (
    Signs,
    leaving,
    left_behind,
    most_doubtful_first,
    names_of_several,
    watched_workers,
)
from cyme.watching.history.missing_periods import Span
from cyme.watching.ledger.seen_workers import workers_seen
from cyme.watching.ledger.task_stats import TaskLedger
from cyme.watching.workers import roster
from cyme.watching.workers.roster import Roster
from cyme.worker_protocol.additions import ADDITIONS
from tests.rules.diagnosis.builders import NOW, facts, supervised, unrun, watched
from tests.rules.diagnosis.test_diagnosis import STUCK
from tests.rules.ledger.described import described


class Watch:
    """Plain workers of the queue ``orders``, which are surveyed every five seconds."""

    def __init__(self, *, beats=True, pool="prefork", additions=()):
        self.ledger, self.roster, self.now = TaskLedger(), Roster(), NOW
        self.beats, self.pool = beats, pool
        self.announcement = Announcement(additions=frozenset(additions))
        self.started, self.silent = {}, set()

    def event(self, node, **fields):
        if self.beats:
            known = {"online": True, "period_s": 2.0, "pid": 1} | fields
            self.ledger.take(WorkerEvent(node, self.now, **known), self.now)

    def start(self, node):
        self.started[node] = self.now
        self.event(node, is_start=True)
        return self

    def end(self, node, *, is_killed=False):
        del self.started[node]
        if not is_killed:
            self.event(node, online=False)
        return self

    def heard(self):
        return {each.id: each for each in self.ledger.workers(self.now)}

    def answering(self):
        return self.started.keys() - self.silent

    def wait(self, seconds):
        queues = ("orders",)
        profile = WorkerProfile(
            queues=queues, lasting_queues=queues, slots=1, pool=self.pool, pid=1
        )
        for _ in range(seconds // 5):
            self.now += 5
            for node in self.answering():
                self.event(node)
            up = {
                it: replace(
                    profile, uptime_s=self.now - self.started[it], announcement=self.announcement
                )
                for it in self.answering()
            }
            self.roster.note_answers(self.heard(), up, self.now, self.now)
            quiet = self.roster.quiet(self.heard())
            connected = [each.id for each in quiet if each.node in self.started]
            self.roster.note_connections([each.id for each in quiet], connected, self.now)
        return self

    def workers(self):
        return described(self.roster.known(self.heard()), self.now)

    def signs(self, answers=()):
        tasks = self.ledger.recents
        by_node = workers_seen(tasks, self.now)
        return Signs.of(self.workers(), dict(answers), tasks, by_node, self.now)

    def facts(self, answers=(), dropped=()):
        signs = self.signs(answers)
        return watched_workers(self.workers(), signs, self.now, dropped, self.roster.traces)

    def why(self, depth=0, **more):
        asked = self.answering() & {each.node for each in self.workers() if each.has_answered}
        answers = dict.fromkeys(asked, WorkerAnswer(queues=("orders",), slots=1))
        workers = self.facts(answers)
        known = facts(*workers, depth=depth, kind=REDIS, watched_apps=frozenset({"shop"}), **more)
        return diagnose(replace(known, now=self.now))


def is_well(found):
    return found.is_whole and not found.findings


def cannot_tell(found):
    return not (found.is_whole or found.findings)


def test_a_worker_that_answers_and_takes_nothing_is_found():
    watch = Watch().start("c@a").wait(30)
    assert is_well(watch.why())
    (found,) = watch.why(5).findings
    assert (found.cause, found.remedy) == (Cause.CONSUMER_STALLED, None)
    assert found.advice.startswith("Restart c@a")


@pytest.mark.parametrize("beats", [True, False])
@pytest.mark.parametrize("name", ["c@a", "c@{}"])
def test_a_container_that_is_killed_again_and_again_is_found(name, beats):
    watch = Watch(beats=beats)
    for number in range(3):
        assert not watch.why().findings
        watch.start(name.format(number)).wait(20).end(name.format(number), is_killed=True).wait(5)
    (found,) = watch.start(name.format(3)).wait(10).why().findings
    assert (found.cause, found.queue) == (Cause.WORKER_RESTARTS, "orders")
    assert "3 times in a row" in found.reason
    assert is_well(watch.wait(60).why())


@pytest.mark.parametrize("is_killed", [True, False])
def test_a_rolling_restart_raises_nothing(is_killed):
    watch = Watch()
    for number in range(4):
        watch.start(f"c@{number}")
    for number in range(8):
        watch.wait(15).start(f"c@{number + 4}").end(f"c@{number}", is_killed=is_killed)
        assert not watch.why().findings
    assert is_well(watch.wait(15).why())


def test_neither_a_reconnect_nor_a_shutdown_is_a_death():
    watch = Watch().start("c@a")
    for _ in range(4):
        watch.wait(10).event("c@a", is_start=True)
    assert is_well(watch.wait(5).why())
    for _ in range(4):
        watch.wait(10).end("c@a").wait(5).start("c@a")
    assert is_well(watch.wait(5).why())


def test_a_busy_solo_worker_is_not_gone_until_its_connection_is():
    watch = Watch(pool="solo").start("c@a").wait(10)
    watch.silent.add("c@a")
    assert is_well(watch.wait(50).why(1, queue={"oldest_s": 30.0}))
    assert cannot_tell(watch.wait(4000).why())
    (found,) = watch.end("c@a", is_killed=True).wait(10).why(1).findings
    assert found.reason == "No worker consumes from orders."


def test_a_worker_that_does_not_answer_is_no_evidence():
    watch = Watch()
    assert cannot_tell(watch.why())
    assert cannot_tell(watch.start("c@a").why(5, queue={"oldest_s": 3.0}))
    watch.wait(10).silent.add("c@a")
    assert cannot_tell(watch.wait(20).why())


def test_the_end_of_the_last_worker_is_explained():
    watch = Watch().start("c@a").wait(10)
    watch.ledger.take(TaskEvent(TaskEventKind.STARTED, "t", "c@a", NOW, name="mail"), watch.now)
    assert cannot_tell(watch.end("c@a").wait(10).why(5))
    (found,) = watch.wait(30).why(5).findings
    assert (found.cause, found.command) == (Cause.NO_CONSUMER, "")
    assert "Start a worker with -Q orders" in found.advice
    assert watch.why(5).is_whole, "the finding has answered the doubt"
    assert "c@a is shutting down, and waits for mail" in found.evidence[0].text
    (found,) = watch.start("c@b").wait(10).end("c@b", is_killed=True).wait(40).why().findings
    assert found.reason.startswith("c@b has ended without a shutdown")


@pytest.mark.parametrize(
    ("jobs", "waited_s", "is_found"), [(3, 20, False), (3, 90, True), (2, 20, True)]
)
def test_a_queue_of_jobs_has_a_minute_for_its_next_worker(jobs, waited_s, is_found):
    watch = Watch()
    for number in range(jobs):
        watch.start(f"c@{number}").wait(5).end(f"c@{number}").wait(40)
    progress = {"orders": QueueProgress(backlog=Backlog().after(watch.now - waited_s, 5))}
    assert bool(watch.why(5, progress=progress).findings) is is_found


def test_a_worker_has_time_to_return_its_tasks_after_its_shutdown():
    watch = Watch().start("c@a").start("c@b").wait(10).end("c@a")
    known = watch.workers(), watch.signs()
    assert [list(leaving(*known, watch.now + each, {})) for each in (30, 90)] == [["c@a"], []]


def test_a_worker_that_has_left_no_queue_behind_is_forgotten():
    assert is_well(Watch().start("c@a").wait(10).start("c@b").end("c@b").why())


def test_a_successor_answers_for_the_tasks_that_were_discarded():
    watch = Watch().start("c@a").wait(10).end("c@a").wait(5).start("c@b")
    assert cannot_tell(watch.why())
    (found,) = watch.wait(5).why(not_run=(unrun("NotRegistered('x')", instance="c@a"),)).findings
    assert (found.cause, found.reason[:3]) == (Cause.TASK_NOT_REGISTERED, "c@b")


def test_the_roster_asks_for_a_survey_when_a_worker_comes_or_goes():
    watch = Watch(beats=False)
    assert watch.roster.has_news({}, NOW)
    watch.start("c@old").wait(5).end("c@old").wait(4000)
    assert watch.roster.known({}) == []
    watch.beats = True
    watch.start("c@a").wait(5)
    assert [watch.roster.has_news(watch.heard(), watch.now + it) for it in (1, 8)] == [False, True]
    watch.roster.note_answers({}, {"c@b": WorkerProfile()}, watch.now, watch.now)
    assert watch.roster.known({})[1].deaths == ()


_NEEDS_INSTANCE = re.compile(
    r"cyme (restart|start|scale|logs|stack|limit|take-over|describe inst)(?!' works if)"
)


@pytest.mark.parametrize("name", [name for name in STUCK if not STUCK[name][0].limits])
def test_no_advice_needs_an_instance(name):
    known = STUCK[name][0]
    workers = tuple(watched(each) for each in known.workers)
    for found in diagnose(
        replace(known, workers=workers, watched_apps=frozenset({"shop"}))
    ).findings:
        assert not _NEEDS_INSTANCE.search(f"{found.command} {found.advice}")


def test_workers_that_answer_in_turns_under_one_name_have_not_restarted():
    watch = Watch(beats=False).start("c@a").wait(60)
    starts = watch.started["c@a"], watch.now - 30
    for number in range(8):
        watch.started["c@a"] = starts[number % 2]
        assert not watch.wait(5).roster.known({})[0].deaths


@pytest.mark.parametrize("is_identified", [True, False])
def test_events_stand_for_the_answers_of_namesakes_that_state_who_they_are(is_identified):
    (worker,) = Watch().start("c@a").wait(10).workers()
    worker = replace(worker, is_identified=is_identified)
    assert not names_of_several([worker])
    assert bool(names_of_several([worker, worker])) is is_identified


def verdict(watch, **more):
    announced = {"orders": QueueProgress(is_announced=True)}
    return watch.why(progress=announced, **more).verdict(has_muted=False)


@pytest.mark.parametrize("life_s", [5, 10, 20])
@pytest.mark.parametrize("beside", [[], ["c@steady"]])
def test_all_is_never_well_in_a_crash_loop(life_s, beside):
    watch = Watch().start("c@a")
    for node in beside:
        watch.start(node)
    assert verdict(watch.wait(100)).startswith("All is well.")
    for deaths in range(1, 5):
        verdicts = [verdict(watch.end("c@a", is_killed=True).wait(5))]
        watch.start("c@a")
        verdicts += [verdict(watch.wait(5)) for _ in range(life_s // 5)]
        assert not any("All is well" in each for each in verdicts)
        assert deaths < 2 or not is_well(watch.why())
    assert verdict(watch.wait(70)).startswith("All is well.")


def test_one_death_is_named_and_fails_nothing():
    watch = Watch().start("c@a").wait(100).end("c@a", is_killed=True).start("c@b").wait(15)
    assert is_well(watch.why())
    assert verdict(watch).startswith("Nothing is stuck, but 1 worker ended without a shutdown")


def with_task():
    watch = Watch().start("c@a").start("c@b").wait(10)
    for kind, uuid in (("succeeded", "t0"), ("started", "t1")):
        watch.ledger.take(TaskEvent(TaskEventKind(kind), uuid, "c@a", watch.now, "mail"), watch.now)
    return watch.wait(5)


def account(watch, *, acks_late=True, task="", **longest_s):
    workers, tasks, now = watch.workers(), watch.ledger.recents, watch.now
    kept = (DeliveredTask(uuid="t1", name="mail", queue="orders", delivered_at=NOW),) * acks_late
    left = tuple(left_behind(workers, tasks, Inspection(unacknowledged=kept), now))
    waits = stranded(kept, tasks, now, str, {each.uuid for each in left})
    may_return = any(leaving(workers, watch.signs(), now, longest_s))
    return watch.why(
        left=left, stranded=() if may_return else waits, longest_s=longest_s, task=task
    )


def test_a_task_that_has_raised_ignore_is_not_left_behind():
    watch = with_task()
    watch.ledger.take(WorkerEvent("c@a", watch.now, online=True, ignored="t1"), watch.now)
    assert account(watch.end("c@a").wait(200), acks_late=False).notes == ()
    assert account(with_task().end("c@a").wait(200), acks_late=False).notes


def test_the_task_of_a_worker_that_has_shut_down_is_accounted_for():
    assert account(with_task()).notes == ()
    watch = with_task().end("c@a")
    assert is_well(account(watch.wait(30)))
    assert cannot_tell(account(watch.wait(60)))
    assert "c@a began to shut down 90 s ago" in account(watch, task="t1").state
    assert "not reported the end of mail" in account(watch, mail=600.0).verdict(has_muted=False)
    for (found,) in (account(watch, mail=2.0).findings, account(watch.wait(300)).findings):
        assert (found.cause, found.is_certain) == (Cause.TASKS_STRANDED, False)


def test_the_task_of_a_killed_worker_is_stranded_or_noted():
    watch = with_task().end("c@a", is_killed=True).start("c@c").wait(70)
    (found,) = account(watch).findings
    assert (found.cause, found.is_certain) == (Cause.TASKS_STRANDED, True)
    assert account(watch, acks_late=False).notes[0].startswith("c@a ended 70 s ago")


def test_the_advice_for_a_stranded_task_names_attaching():
    (found,) = account(with_task().end("c@a", is_killed=True).wait(70)).findings
    assert "after about a minute if the application imports cyme_worker.attach" in found.advice


def test_an_attached_worker_drops_no_message_unseen():
    watch = Watch(additions=ADDITIONS).start("c@a").wait(30)
    assert watch.why().verdict(has_muted=False).startswith("All is well")


@pytest.mark.parametrize("name", STUCK)
def test_an_attached_worker_gets_the_remedies_that_need_no_supervisor(name):
    known = STUCK[name][0]
    workers = tuple(watched(each, ADDITIONS) for each in known.workers)
    attached = diagnose(replace(known, workers=workers, watched_apps=frozenset({"shop"}))).findings
    text = " ".join(f"{each.command} {each.advice}" for each in attached)
    assert not re.search(r"cyme (restart|start|scale|logs|rollback|set)|cyme_worker", text)
    for each in diagnose(known).findings:
        assert each.command in text or not re.match("cyme (limit|stack t)", each.command)


def test_a_missing_addition_is_confirmed_in_the_environment():
    answer = WorkerAnswer(queues=("orders",), slots=1, missing_additions={"limits": "too new"})
    worker = watched(WorkerFacts(model=supervised("c@a"), answer=answer), ADDITIONS)
    (found,) = additions_missing(facts(worker, watched_apps=frozenset({"shop"})))
    assert (found.command, "CYME_DISABLED_ADDITIONS=limits" in found.advice) == ("", True)


def test_another_cluster_is_not_called_a_beat():
    doubled = DoubledSchedule(app="shop", name="s", task="mail", period_s=3, is_by_cluster=True)
    (found,) = Watch().start("c@a").wait(30).why(doubled=(doubled,)).findings
    assert "another cluster sends mail" in found.reason


def test_a_shutdown_that_the_ledger_has_forgotten_does_not_become_a_death():
    watch = Watch().start("c@a").start("c@b").wait(10).end("c@a").wait(5)
    watch.roster.known(watch.heard())
    assert [(each.node, each.heard) for each in watch.roster.known({})] == [("c@b", None)]


def test_the_roster_keeps_only_the_latest_of_the_workers_without_events(monkeypatch):
    monkeypatch.setattr(roster, "WORKERS_MAX", 1)
    watch = Watch(beats=False).start("c@b").wait(5).end("c@b").start("c@a").wait(5)
    assert [each.node for each in watch.roster.known({})] == ["c@a"]


def test_a_silent_worker_is_asked_first_and_an_idle_one_only_if_tasks_wait():
    watch = Watch().start("a@idle").start("b@busy").start("c@silent").wait(5)
    watch.silent.add("c@silent")
    watch.wait(10).ledger.take(TaskEvent(TaskEventKind.STARTED, "t", "b@busy", NOW), watch.now)
    known = watch.workers(), workers_seen(watch.ledger.recents, watch.now)
    assert most_doubtful_first(*known, set()) == ["c@silent", "b@busy", "a@idle"]
    assert most_doubtful_first(*known, {"orders"}) == ["c@silent", "a@idle", "b@busy"]


@pytest.mark.parametrize("beats", [True, False])
def test_the_heartbeats_of_a_worker_that_was_not_asked_are_evidence(beats):
    watch = Watch(beats=beats).start("c@a").wait(30)
    (worker,) = watch.facts()
    known = facts(replace(worker, is_asked=False), depth=0, watched_apps=frozenset({"shop"}))
    assert is_well(diagnose(known)) == beats


@pytest.mark.parametrize(("reason", "deaths"), [("rows-dropped", 1), ("events-dropped", 0)])
def test_a_worker_has_not_died_if_its_shutdown_may_have_been_dropped(reason, deaths):
    watch = Watch().start("c@a").wait(10).end("c@a", is_killed=True).start("c@b").wait(20)
    dropped = [Span(NOW + 11, NOW + 13, reason)]
    (heir,) = watch.facts(dropped=dropped)
    assert heir.failures == deaths


@pytest.mark.parametrize("reason", ["events-lost", "events-delayed", "not-recorded"])
def test_a_worker_that_ends_while_its_events_are_missing_is_not_said_to_have_died(reason):
    watch = Watch().start("c@a").wait(10).end("c@a", is_killed=True).wait(60)
    dropped = [Span(NOW + 5, NOW + 13, reason)]
    (ended,) = watch.facts(dropped=dropped)
    assert "without a shutdown" not in ended.reason
    assert not diagnose(facts(ended, depth=0, watched_apps=frozenset({"shop"}))).findings
    assert diagnose(facts(ended, depth=5, watched_apps=frozenset({"shop"}))).findings
