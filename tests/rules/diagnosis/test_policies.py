"""Messages that a policy of RabbitMQ drops."""

from cyme.models.broker import REDIS
from cyme.models.task_events import TaskEventKind
from cyme.values import replace
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.diagnosis.rules import accounts
from cyme.watching.diagnosis.rules.diagnose import diagnose
from tests.rules.diagnosis.builders import NOW, facts, worker


def answer(tasks, polled=(), **more):
    known = facts(worker(), depth=0, **more)
    progress = accounts.by_queue(known, tasks, lambda _queue: polled)
    return diagnose(replace(known, progress=progress)).verdict(has_muted=False)


def batch(size, age_s=30, **more):
    times = {"at": NOW - age_s, "received_at": NOW - age_s - 2, "started_at": NOW - age_s - 1}
    return [SeenTask(f"t{n}", TaskEventKind.SUCCEEDED, **times, **more) for n in range(size)]


def test_not_all_is_well_where_unannounced_messages_have_waited():
    assert "cannot see whether a policy of RabbitMQ drops" in answer(batch(12))
    assert "cannot see whether a policy of RabbitMQ drops" in answer([], [(30, 20), (1, 0)])
    assert answer(batch(3)).startswith("All is well")
    assert answer(batch(12, age_s=200)).startswith("All is well")
    assert answer(batch(12, sent_at=NOW - 40)).startswith("All is well")
    assert answer(batch(12), kind=REDIS).startswith("All is well")


def test_announced_tasks_that_vanish_are_a_finding_unless_a_purge_explains_it():
    sent = [
        SeenTask(f"t{n}", TaskEventKind.SENT, queue="orders", at=NOW - n) for n in range(20, 70)
    ]
    assert answer(sent).startswith("RabbitMQ drops messages: 50 tasks were sent to orders")
    assert answer(sent, [(20, 45), (1, 0)]).startswith("Nothing is stuck, but 50 tasks were sent")
    assert "drops" not in answer(sent, queue={"consumers": 2})
