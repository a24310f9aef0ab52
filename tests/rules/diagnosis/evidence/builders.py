"""Builds the input of single rules, for the tests of which evidence each of them takes."""

from cyme.models.running_workers import Presence, RunningWorker
from cyme.models.status import InstanceState
from cyme.models.task_events import TaskEventKind
from cyme.values import replace
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.diagnosis.rules.case import Case
from cyme.watching.diagnosis.rules.findings import Finding
from cyme.watching.diagnosis.rules.inputs import NameFacts, QueueFacts, QueueProgress
from cyme.watching.diagnosis.rules.rule import statements
from cyme.watching.ledger.outcomes import NameOutcomes
from tests.rules.diagnosis.builders import NOW, facts, worker

STOPPED = InstanceState.STOPPED


def case(*workers, **more):
    known = facts(*workers, **more)
    return Case.of(known, known.queues[0])


def said(rule, known):
    """Return the statements of one rule."""
    return statements([rule], known)


def task(kind, ago_s=0.0, uuid="t1", **fields):
    """A task whose last event has that age."""
    usual = {"name": "mail", "queue": "orders", "worker": "w1@b1", "heard_at": NOW - ago_s}
    return SeenTask(uuid, TaskEventKind(kind), at=NOW - ago_s, **usual | fields)


def named(name="mail", queue="orders", app="shop", received=0, **outcomes):
    return NameFacts(
        name=name, app=app, queue=queue, received=received, outcomes=NameOutcomes(**outcomes)
    )


def progressed(**fields):
    return {"orders": QueueProgress(**fields)}


def with_bulk(known, **fields):
    """The same facts with a second queue."""
    return replace(known, queues=(*known.queues, QueueFacts(name="bulk", app="shop", **fields)))


def finding(cause, **fields):
    return Finding(cause=cause, **{"reason": f"It is {cause}."} | fields)


def texts(found):
    return [each.text for each in found.evidence]


def stranger(node="c@x", **fields):
    """A worker that no branch has started."""
    return RunningWorker(node=node, **{"id": node, "state": Presence.RUNNING} | fields)


def stopped_worker(name="w1", *tasks, **more):
    """A stopped worker, whose events still show some tasks."""
    return worker(name, *tasks, answers=False, state=STOPPED, **more)
