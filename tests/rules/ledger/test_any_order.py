"""The record of a task and its counts depend only on the set of its events."""

from itertools import permutations
from random import Random
from uuid import UUID

import msgspec
import pytest
from msgspec import structs

from cyme.base.text.arguments import Unmasked
from cyme.models.task_events import OwnState, TaskEvent, TaskEventKind, Usage, WorkerEvent
from cyme.watching.attempts.joining import attempts_of
from cyme.watching.attempts.record import TaskRecord, record_of
from cyme.watching.attempts.seen_task import EVENTS_MAX, HEARD_ATTEMPTS_MAX, SeenTask
from cyme.watching.attempts.timeline import timeline
from cyme.watching.ledger.recent_tasks import RecentTasks
from cyme.watching.ledger.successes import Successes
from cyme.watching.ledger.task_stats import TaskLedger

ID = str(UUID(int=7, version=4))
ENDS = {"succeeded": "SUCCESS", "failed": "FAILURE", "revoked": "REVOKED", "": "STARTED"}


class Story:
    """The events of one generated task, in the order in which they have happened."""

    def __init__(self, chance, *, skew_s):
        self.chance = chance
        self.ahead_s = {node: chance.uniform(-skew_s, skew_s) for node in ("web", "a", "b", "c")}
        self.now = 10_000.0
        self.events = []
        self.retries = 0
        self.starts = 0
        self.send("web")
        self.end = chance.choice(list(ENDS))
        steps = [self.retry, self.retry, self.park]
        if self.end == "succeeded" or not skew_s:  # else only the clocks order two deliveries
            steps += [self.die, self.reject]
        for _ in range(chance.choice([0, 0, 1, 2, 3, 4])):
            chance.choice(steps if self.end or not skew_s else steps[:2])(chance.choice("abc"))
        self.worker = chance.choice("abc")
        self.begin(self.worker)
        if self.end:
            self.add(self.end, self.worker, exception="E()" * (self.end == "failed"))

    def add(self, kind, node, *, late_s=0.0, **fields):
        self.now += self.chance.uniform(0.01, 1)
        at = self.now + self.ahead_s[node] + late_s
        self.events.append(TaskEvent(TaskEventKind(kind), ID, node, at, **fields))

    def send(self, node):
        if self.chance.random() < 0.7:
            self.add("sent", node, name="mail", queue="q", args="(1,)", retries=self.retries)

    def receive(self, node):
        self.add("received", node, name="mail", queue="q", args="(1,)", retries=self.retries)

    def begin(self, node):
        self.receive(node)
        self.add("started", node)
        self.starts += 1

    def retry(self, node):
        self.begin(node)
        self.retries += 1
        self.send(node)
        self.add("retried", node, exception=f"E({self.retries})", traceback="  in mail")

    def park(self, node):
        self.receive(node)
        self.add("parked", node)

    def reject(self, node):
        self.begin(node)
        self.add("rejected", node)

    def die(self, node):
        self.begin(node)
        if self.chance.random() < 0.5:
            after = self.events[-1].at
            self.add("requeued", node, late_s=self.chance.uniform(-50, 50), after=after)

    def shuffled(self):
        doubles = self.chance.sample(self.events, self.chance.randint(0, 2))
        return self.chance.sample(self.events + doubles, len(self.events) + len(doubles))

    def interleaved(self):
        """Return an order that keeps the order of each sender, as a broker does."""
        own = {node: [it for it in self.events if it.node == node] for node in self.ahead_s}
        return [own[each.node].pop(0) for each in self.chance.sample(self.events, len(self.events))]


def stories(seed, skew_s):
    chance = Random(seed)
    return [Story(chance, skew_s=skew_s) for _ in range(40)]


def fields_of(task):
    return {name: getattr(task, name) for name in TaskRecord.__struct_fields__}


def ledger_after(events, chance):
    ledger = TaskLedger()
    joining = Successes(ledger.recents.find)
    while events:
        size = chance.randint(1, len(events))
        batch, events = events[:size], events[size:]
        for each in joining.join(batch, chance.choice([0, 9]) if events else 9):
            (ledger.take_successes if isinstance(each, list) else ledger.take)(each, 1.0)
    ledger.take(WorkerEvent("idle", 9.0, online=True), 9.0)
    return ledger


def counts_of(ledger):
    totals = ledger.totals(9.0)
    active = {each.node: each.active for each in ledger.workers(9.0) if each.active}
    return set(ledger.metrics.counts()), totals.succeeded, totals.failed, totals.retried, active


@pytest.mark.parametrize("skew_s", [0, 600])
@pytest.mark.parametrize("seed", range(3))
def test_order_duplicates_and_batches_change_neither_the_record_nor_the_counts(seed, skew_s):
    for story in stories(seed, skew_s):
        record = record_of(story.events, attempts_of(story.events))
        counts = counts_of(ledger_after(story.events, story.chance))
        for events in (story.events, story.interleaved(), story.shuffled(), story.shuffled()):
            ledger = ledger_after(events, story.chance)
            task = ledger.recents.find(ID)
            assert fields_of(task) == fields_of(record), events
            assert counts_of(ledger) == counts, events
        assert (task.state, task.worker) == (ENDS[story.end], story.worker), story.events
        assert (task.retries, task.name, task.args) == (story.retries, "mail", "(1,)")


def attempts_after(events):
    recents, stored, arrivals = RecentTasks(), {}, 0
    for event in events:
        if task := recents.take(event):
            stored |= {each.at: each for each in task.changed_attempts(event)}
            arrivals += task.arrives_with(event)
    return timeline(recents.find(ID).snapshot(), stored.values()), arrivals


@pytest.mark.parametrize("seed", range(3))
def test_the_stored_attempts_and_the_arrivals_do_not_depend_on_which_worker_is_heard_first(seed):
    for story in stories(seed, skew_s=0):
        attempts, arrivals = attempts_after(story.events)
        assert (len(attempts), arrivals) == (story.starts, 1)
        for events in (story.interleaved(), story.interleaved()):
            assert attempts_after(events) == (attempts, arrivals), events


@pytest.mark.parametrize("keeps_events", [True, False], ids=["this release", "an earlier one"])
def test_the_next_leader_goes_on_with_a_task_that_was_handed_over(keeps_events):
    for story in stories(1, skew_s=0):
        cut = story.chance.randrange(1, len(story.events))
        former = ledger_after(story.events[:cut], story.chance).recents.find(ID).handed_over()
        sent = msgspec.to_builtins(former) if keeps_events else fields_of(former)
        task = msgspec.msgpack.decode(msgspec.msgpack.encode(sent), type=SeenTask)
        for event in story.events[cut:]:
            task.take(event)
        whole = fields_of(record_of(story.events, attempts_of(story.events)))
        names = whole if keeps_events else ("kind", "worker", "started_at", "args", "retries")
        assert [getattr(task, name) for name in names] == [whole[name] for name in names]


def event(kind, node, at, **fields):
    return TaskEvent(TaskEventKind(kind), ID, node, at, **fields)


def run(node, at, end=None, retries=0):
    begun = (
        event("received", node, at, name="mail", retries=retries),
        event("started", node, at + 1),
    )
    return (*begun, event(end, node, at + 2)) if end else begun


def seen(*events):
    task = SeenTask(events[0].uuid, TaskEventKind.SENT)
    for each in events:
        task.take(each)
    return task


@pytest.mark.parametrize("end", ["succeeded", "failed", "revoked"])
@pytest.mark.parametrize("node", ["a", "b"])
def test_the_slow_end_of_a_retried_attempt_does_not_outlast_the_next_attempt(node, end):
    task = seen(*run("a", 1), *run(node, 5, end, retries=1), event("retried", "a", 99))
    assert (task.state, task.worker, task.at) == (ENDS[end], node, 7)


def test_an_operators_retry_orders_two_attempts_whatever_the_clocks_say():
    task = seen(*run("a", 500, "retried"), *run("a", 600, "failed", retries=1))
    task.note_resent(1.0)
    assert (task.state, task.at) == ("PENDING", 1.0)
    for each in run("b", 100):
        task.take(each)
    assert (task.state, task.worker, task.due_at, task.deliveries) == ("STARTED", "b", 1.0, 1)


def test_a_success_counts_more_than_the_failure_of_a_copy_that_ran_beside_it():
    assert seen(*run("a", 1, "succeeded"), *run("b", 2, "failed")).state == "SUCCESS"
    later = seen(*run("a", 1, "succeeded"), *run("b", 9, "failed"))
    assert (later.state, later.successes) == ("FAILURE", 1)


def test_a_derived_id_that_runs_again_after_its_success_is_running():
    events = (*run("a", 1, "succeeded"), *run("b", 9))
    assert seen(*events).state == "SUCCESS"
    assert seen(*(structs.replace(each, uuid="sync-42") for each in events)).state == "STARTED"


def test_a_task_keeps_few_events_and_still_counts_all_its_deliveries():
    sent = event("sent", "web", 0, name="mail", queue="q")
    task = seen(sent, *(each for at in range(1, 400, 10) for each in run("a", at, "rejected")))
    assert (task.deliveries, task.starts, task.queue, task.tries[0][1]) == (40, 40, "q", 2)
    assert len(task.attempts) <= HEARD_ATTEMPTS_MAX + 1
    flooded = seen(*run("a", 1), *(event("sent", "web", at) for at in range(500)))
    assert (flooded.state, flooded.sent_at) == ("STARTED", 499)
    assert len(flooded.events) <= EVENTS_MAX + 1


@pytest.mark.parametrize("end", [None, "succeeded"])
def test_the_latest_own_state_of_an_attempt_counts_wherever_it_arrives(end):
    reports = [
        WorkerEvent("a", at, online=True, own_state=OwnState(ID, state, "task-step", Unmasked()))
        for at, state in ((2.5, "WRITING"), (2.2, "READING"))
    ]
    for order in permutations([*reports, run("a", 1, end)]):
        ledger = TaskLedger()
        for each in order:
            if isinstance(each, WorkerEvent):
                ledger.take(each, 1.0)
                ledger.take_own_state(each, each.own_state, "")
            elif end:
                ledger.take_successes([list(each)], 1.0)
            else:
                assert [ledger.take(it, 1.0).arrives_with(it) for it in each] == [True, False]
        task = ledger.recents.find(ID)
        assert (task.own_state, task.state) == ("WRITING", ENDS[end or ""])
        assert sum(ledger.own_events.values()) == len(reports)
    task.take(event("received", "b", 9, retries=1))
    assert task.snapshot().own_state is None


def test_a_late_end_keeps_the_release_of_its_own_worker():
    late = event("retried", "a", 9, release="v1", exception="E()")
    task = seen(*run("a", 1), event("received", "b", 5, retries=1, release="v2"), late)
    assert (task.release, task.release_of(late)) == ("v2", "v1")


def test_only_a_lookup_has_the_traceback_and_only_while_the_task_has_its_error():
    task = seen(*run("a", 1), event("failed", "a", 3, exception="E()", traceback="  in mail"))
    assert task.snapshot().traceback is None
    assert task.with_details(task.snapshot()).traceback == "  in mail"
    task.note_resent(9.0)
    assert task.with_details(task.snapshot()).traceback is None
    plain = seen(*run("a", 1))
    assert plain.with_details(plain.snapshot()) == plain.snapshot()


def test_an_earlier_release_hands_over_that_a_task_has_raised_ignore():
    task = SeenTask(ID, TaskEventKind.STARTED, 2, worker="a", started_at=2, ignored_start=2)
    task.take(event("sent", "web", 0, name="mail", eta=1))
    assert (task.is_ignored, task.name) == (True, "mail")


def test_a_snapshot_has_the_usage_and_never_the_response_of_a_queued_url():
    receipt = event("received", "a", 1, name="hook", url="http://h/")
    end = event("succeeded", "a", 3, result="'secret'", usage=Usage(0.5, 2048, 1024))
    found = seen(receipt, event("started", "a", 2), end).snapshot()
    assert (found.cpu_s, found.peak_bytes, found.kept_bytes) == (0.5, 2048, 1024)
    assert found.result is None


def test_a_second_conclusion_keeps_the_first_and_an_unknown_event_has_no_attempt():
    task = seen(*run("a", 1), event("lost", "a", 8), event("lost", "a", 9))
    assert (task.state, task.at) == ("LOST", 8)
    assert task.attempt_of(event("lost", "a", 9)) is None


def test_a_notice_waits_for_its_own_task_and_opens_no_account_of_a_worker():
    ledger = TaskLedger()
    state = OwnState("other", "READING", "", Unmasked())
    report = WorkerEvent("a", 2.5, online=True, own_state=state)
    ledger.reconciliation.take([report], 1.0)
    ledger.take_own_state(report, state, "")
    for each in run("a", 1):
        ledger.take(each, 1.0)
    assert (ledger.recents.find(ID).own_state, dict(ledger.own_events)) == ("", {})
    assert not ledger.reconciliation._workers
