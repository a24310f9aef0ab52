"""A task passes all gates or none, and each subscriber of a point is called once."""

from unittest.mock import Mock

import pytest
from celery.concurrency import solo
from celery.worker.request import Request

from cyme.inside.worker.gate import Gate
from cyme.inside.worker.hooks import Hooks
from tests.additions.worker import Job, Pool
from tests.doubles import double


class Greenlets(Pool):
    """Accepts a task only in its greenlet."""

    is_green, uses_semaphore = True, False

    def on_apply(self, target, args, kwargs, *, accept_callback, callback, **_):
        def finish():
            accept_callback(None, 1.0)
            callback(target(*args, **kwargs))

        self.jobs.append(job := Job(finish=finish))
        return job


def start(worker, *admits):
    """Start with an open gate and one that answers so, and return the first."""
    gates = Mock(spec_set=Gate, wraps=Gate()), double(Gate, **{"admit.side_effect": admits})
    worker.start(lambda hooks: [hooks.before_start(each) for each in gates])
    for number in range(len(admits)):
        worker.receive(f"t{number}")
    return gates[0]


def calls_of(gate):
    return [name for name, *_ in gate.method_calls]


@pytest.mark.parametrize("pool", [Pool, Greenlets])
def test_a_gate_learns_of_the_end_of_an_admitted_task(worker, pool):
    worker.pool_cls = pool
    gate = start(worker, True)
    worker.begin()
    assert calls_of(gate) == ([] if pool is Greenlets else ["admit"])
    worker.pool.finish()
    assert calls_of(gate) == ["admit", "on_ended", "on_slot_free"]
    assert [kind for kind, _ in worker.events.sent[1:]] == ["task-started", "task-succeeded"]


@pytest.mark.parametrize(("pool", "releases"), [(Pool, 2), (Greenlets, 0), (solo.TaskPool, 0)])
def test_a_refused_task_leaves_the_earlier_gates_and_its_process(worker, pool, releases):
    worker.pool_cls = pool
    gate = start(worker, False, False)
    worker.begin()
    if pool is Greenlets:
        worker.pool.finish()
    assert calls_of(gate) == ["admit", "on_ended"] * 2
    assert (worker.ran, worker.unacknowledged()) == ([], ["t0", "t1"])
    assert worker.semaphore.release.call_count == releases


def test_a_greenlet_that_is_killed_at_a_gate_leaves_the_earlier_ones(worker):
    worker.pool_cls = Greenlets
    gate = start(worker, SystemExit)
    with pytest.raises(SystemExit):
        worker.work()
    assert calls_of(gate) == ["admit", "on_ended"]


def test_a_long_line_of_refused_tasks_does_not_exhaust_the_stack(worker):
    start(worker)
    line = list(range(2000))
    worker.semaphore.release = lambda: line.pop() and worker.pool.offer_process()
    worker.pool.offer_process()
    assert line == []


def test_the_job_of_a_tasks_own_strategy_passes_no_gate(worker):
    gate, jobs = start(worker), []
    worker.pool.apply_async(print, accept_callback=double(Request).on_accepted, callback=None)
    worker.pool.on_strategy_job = jobs.append
    job = worker.pool.apply_async(print, accept_callback=double(Request).on_accepted, callback=None)
    assert (jobs, calls_of(gate)) == ([job], [])


def test_a_plain_gate_lets_a_task_wait_in_the_pool():
    assert not Gate().needs_free_process(double(Request))


@pytest.mark.parametrize(
    ("pool", "traits"),
    [(Pool, (False, False, False)), (Greenlets, (False, True, True)), ("solo", (True, True, True))],
)
def test_an_addition_learns_how_the_pool_runs_tasks(worker, pool, traits):
    worker.pool_cls = pool
    hooks = Hooks(worker, worker.points)
    assert (hooks.is_solo, hooks.can_tasks_block, hooks.do_tasks_share_process) == traits


@pytest.mark.parametrize("kind", ["task-received", "task-started"])
def test_a_subscriber_can_change_or_drop_an_event(worker, kind):
    def count(_request, fields):
        fields["count"] = fields.get("count", 0) + 1

    worker.start(
        lambda hooks: hooks.on_event(["task-failed", kind, "task-succeeded"], count),
        lambda hooks: hooks.on_event([kind], lambda request, _: request.id == "kept"),
    )
    for uuid in ("dropped", "kept"):
        worker.receive(uuid)
    worker.work()
    assert [(each["uuid"], each["count"]) for each in worker.events.of(kind)] == [("kept", 1)]
