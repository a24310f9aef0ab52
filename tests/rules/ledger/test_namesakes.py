"""Workers that share a node name keep their own events, answers and queues."""

from cyme.models.running_workers import Announcement, Presence, RunningWorker, WorkerProfile
from cyme.models.task_events import Statement, WorkerEvent
from cyme.watching.diagnosis.rules.watched import queues_by_node
from cyme.watching.ledger.heard_workers import OVERTAKEN_S, WorkerRecord, WorkerRecords
from cyme.watching.ledger.task_stats import TaskLedger
from cyme.watching.workers.roster import Roster, listed_failures

NODE = "celery@pod"


def heartbeat(identity, *queues):
    statement = Statement(identity, release=f"v-{identity}", queues=queues)
    return WorkerEvent(NODE, 0.0, online=True, statement=statement)


def test_only_a_late_event_shows_that_a_worker_runs_beside_its_successor():
    records = WorkerRecords()
    old = records.sender_of(heartbeat("a"), 0.0)
    new = records.sender_of(heartbeat("b"), 10.0)
    assert (old.release, new.release) == ("v-a", "v-b")
    records.sender_of(heartbeat("a"), 10.0 + OVERTAKEN_S)
    assert (old.shares_name, new.shares_name) == (False, False)
    records.sender_of(heartbeat("a"), 11.0 + OVERTAKEN_S)
    assert (old.shares_name, new.shares_name) == (True, True)


def test_a_worker_with_an_identity_stays_the_same_when_it_reconnects():
    record = WorkerRecords().sender_of(heartbeat("a"), 0.0)
    record.record_start(5.0)
    assert (record.release, record.breaks, record.began_at) == ("v-a", (), 5.0)


def test_a_worker_may_only_finish_its_tasks_until_it_sends_a_heartbeat():
    record = WorkerRecords().sender_of(heartbeat("a"), 1.0)
    assert record.only_finishes
    record.record_event(heartbeat("a"), 1.0)
    assert not record.only_finishes


def test_a_plain_worker_does_not_get_the_queues_that_its_namesake_states():
    ledger = TaskLedger()
    ledger.take(heartbeat("a", "mails"), 10.0)
    ledger.take(WorkerEvent(NODE, 10.0, online=True, pid=7), 10.0)
    heard = {each.id: each for each in ledger.workers(10.0)}
    attached = WorkerProfile(announcement=Announcement(identity="a"), slots=2)
    plain = WorkerProfile(pid=7, slots=4)
    answer = WorkerProfile(pid=7, queues=("bills",), lasting_queues=("bills",), registered=("pay",))
    roster = Roster()
    roster.note_answers(heard, {NODE: answer}, 10.0, 11.0)
    assert roster.shared_names(heard) == {NODE}

    roster.note_namesakes(NODE, answer, [attached, plain], 12.0)
    profiles = {each.id: each.profile for each in roster.present(heard)}
    assert {name: (it.queues, it.slots, it.registered) for name, it in profiles.items()} == {
        f"{NODE}#a": (("mails",), 2, ("pay",)),
        f"{NODE}#7": (("bills",), 4, ("pay",)),
    }
    assert roster.shared_names(heard) == set()


def test_a_worker_never_has_the_queues_that_its_namesake_has_answered():
    records = WorkerRecords()
    heard = [records.sender_of(heartbeat(*each), 1.0) for each in (("a", "mails"), ("b", "bills"))]
    by_id = {each.id: each for each in heard}
    queues = {"queues": ("bills",), "lasting_queues": ("bills",)}
    mixed = WorkerProfile(announcement=Announcement(identity="a"), **queues)
    roster = Roster()
    roster.note_answers(by_id, {NODE: mixed}, 1.0, 2.0)
    assert [each.group for each in roster.present(by_id)] == ["mails", "bills"]


def test_the_failures_of_an_ended_worker_pass_to_its_latest_namesake():
    records = WorkerRecords()
    heard = [records.sender_of(heartbeat(name), at) for at, name in enumerate("abc")]
    for each in heard:
        each.record_failure("KeyError")
    heard[0].left_at = 5.0
    pasts = Roster().known({each.id: each for each in heard})
    assert listed_failures(pasts, lambda _worker: "shop") == {
        f"{NODE}#b": {"KeyError": 1},
        f"{NODE}#c": {"KeyError": 2},
    }


def test_the_failures_of_earlier_containers_with_one_pid_are_told_apart():
    record = WorkerRecord(NODE, NODE, 0.0, 0.0)
    for restart_at in (100.0, 200.0):  # the second is a reconnect
        record.record_failure("KeyError")
        record.record_failure("NotRegistered")
        record.record_start(restart_at)
    assert [record.failed_before(at) for at in (97.0, 197.0, 300.0)] == [1, 2, 0]


def test_a_worker_counts_only_its_own_failures():
    worker = RunningWorker(node=NODE, failures={"KeyError": 5}, failed_earlier=3)
    assert worker.failed == 2
    assert worker.problems == (
        "2 tasks failed on it, and 3 on earlier workers of its name (KeyError).",
    )


def test_a_node_name_has_the_queues_of_its_running_workers_or_else_of_its_last_one():
    def worker(queue, seen_at, state=Presence.GONE):
        queues = {"queues": (queue,), "lasting_queues": (queue,)}
        return RunningWorker(node=NODE, state=state, seen_at=seen_at, **queues)

    ended = [worker("last", 9.0), worker("first", 1.0)]
    running = [worker(each, 5.0, Presence.RUNNING) for each in ("mails", "bills")]
    assert queues_by_node(ended) == {NODE: {"last"}}
    assert queues_by_node(ended + running) == {NODE: {"mails", "bills"}}
