"""The last event of a task has the processor time and the memory that the kernel has counted."""

import json
import os
import time
from resource import RUSAGE_SELF, getpagesize
from types import SimpleNamespace

import pytest
from celery.concurrency import solo

from cyme.inside.other_user import MARKER
from cyme.inside.worker import fresh_memory, task_usage
from tests.additions.worker import Pool
from tests.doubles import double, recorder

MIB = 1024


@pytest.mark.parametrize(
    ("earlier_peak", "can_reset", "used", "peak_kib"),
    [
        (100, False, 50, 50 * MIB),
        (900, True, 50, 50 * MIB),
        (900, False, 50, None),
        (100, False, 0, 0),
    ],
)
def test_the_figures_of_a_task(worker, monkeypatch, earlier_peak, can_reset, used, peak_kib):
    own = {"ru_utime": 7.0, "ru_stime": 3.0, "ru_maxrss": earlier_peak * MIB, "size": 100 * MIB}
    children = dict(own)

    @worker.app.task(name="render", shared=False)
    def render():
        own["ru_maxrss"] = max(own["ru_maxrss"], own["size"] + used * MIB)
        own["size"] += used  # it keeps a KiB of each MiB
        for usage in (own, children):
            usage["ru_utime"] += 0.5
            usage["ru_stime"] += 0.25

    def reset_peak():
        if can_reset:
            own["ru_maxrss"] = own["size"]

    def getrusage(who):
        return SimpleNamespace(**(own if who == RUSAGE_SELF else children))

    monkeypatch.setattr(task_usage, "getrusage", getrusage)
    monkeypatch.setattr(task_usage.system, "resident_kib", lambda: own["size"])
    monkeypatch.setattr(task_usage.system, "reset_peak", reset_peak)
    worker.pool_cls = solo.TaskPool
    worker.start(task_usage.install)
    for uuid in "abcd":
        worker.receive(uuid, name="render")
    worker.begin()
    usages = [each["cyme_usage"] for each in worker.events.of("task-succeeded")]
    assert usages == [(1_500_000, peak_kib, kept) for kept in (None, None, None, used)]


def usages_in(worker, pool, count=1):
    """Run tasks in a pool that counts as one of Celery's, and return their figures."""
    worker.pool_cls = type("TaskPool", (Pool,), {"__module__": f"celery.concurrency.{pool}"})
    worker.start(task_usage.install)
    for number in range(count):
        worker.receive(f"t{number}")
    for request in worker.waiting:
        request.execute_using_pool(worker.pool)
        request.worker_pid = os.getpid()
    worker.pool.finish()
    return [each.get("cyme_usage") for each in worker.events.of("task-succeeded")]


def test_a_task_in_a_thread_has_only_its_processor_time(worker, monkeypatch):
    times_ns = recorder(time.thread_time_ns, side_effect=[2_000_000, 7_000_999])
    monkeypatch.setattr(task_usage, "time", double(time, thread_time_ns=times_ns))
    assert usages_in(worker, "thread") == [(5000, None, None)]


@pytest.mark.parametrize(("pool", "start_method"), [("gevent", "fork"), ("prefork", "spawn")])
def test_greenlets_and_spawned_processes_have_no_figures(worker, pool, start_method):
    worker.pool_start_method = start_method
    assert usages_in(worker, pool) == [None]


@pytest.mark.parametrize(
    ("after", "kept_kib"),
    [(b"99 25 8 1", 15 * getpagesize() // 1024), (b"", None), (b"a b c", None), (OSError, None)],
)
def test_the_kept_memory_is_the_growth_in_resident_pages(worker, monkeypatch, after, kept_kib):
    count = task_usage.WARM_UP_RUNS + 2
    reads = recorder(os.pread, side_effect=[b"90 10 7 1", after] * count)
    usage = SimpleNamespace(ru_utime=0, ru_stime=0, ru_maxrss=0)
    monkeypatch.setattr(
        os, "pread", lambda file, size, offset: reads(file, size, offset) if offset == 0 else b""
    )
    monkeypatch.setattr(task_usage, "getrusage", lambda _: usage)
    assert usages_in(worker, "prefork", count)[-1] == (0, kept_kib, kept_kib)


def test_the_memory_of_a_fresh_worker_is_recorded_only_before_its_first_task(
    worker, tmp_path, monkeypatch
):
    monkeypatch.setenv(MARKER, str(tmp_path))
    worker.start(fresh_memory.install)
    worker.receive("t1")
    file = tmp_path / "worker.fresh"
    assert "Pss:" in json.loads(file.read_text())[str(os.getpid())]
    file.unlink()
    worker.receive("t2")
    assert not file.exists()


def test_a_job_with_another_tracer_is_not_measured(worker):
    usages_in(worker, "prefork", 0)
    worker.receive("t1")
    accept, results = worker.waiting[0].on_accepted, []
    worker.pool.apply_async(tuple, accept_callback=accept, callback=results.append)
    worker.pool.finish()
    assert results == [()]


@pytest.mark.parametrize("pool", ["gevent", "thread"])
def test_in_a_shared_process_only_a_warm_run_without_others_has_kept_memory(
    worker, monkeypatch, pool
):
    leaked = []

    @worker.app.task(name="render", shared=False)
    def render():
        leaked.append(2 * MIB)

    monkeypatch.setattr(task_usage.system, "resident_kib", lambda: sum(leaked))
    worker.pool_cls = type("TaskPool", (Pool,), {"__module__": f"celery.concurrency.{pool}"})
    worker.start(task_usage.install)
    for together in ("a", "b", "c", "d", "ef", "g"):
        for uuid in together:
            worker.receive(uuid, name="render")
        worker.work()
    kept = {
        it["uuid"]: it["cyme_kept"]
        for it in worker.events.of("task-succeeded")
        if "cyme_kept" in it
    }
    assert kept == {"d": 2 * MIB, "g": 2 * MIB}


def test_a_peak_near_the_present_size_is_not_reset(monkeypatch):
    system = double(task_usage.system, resident_kib=lambda: 2**40)
    monkeypatch.setattr(task_usage, "system", system)
    monkeypatch.setattr(task_usage, "trace_task_ret", lambda *_: "result")
    task_usage.measure_trace("pay", "t1", {})
    system.reset_peak.assert_not_called()


def test_a_system_that_reports_no_size_gives_only_the_processor_time(monkeypatch):
    monkeypatch.setattr(task_usage, "system", double(task_usage.system, resident_kib=lambda: None))
    monkeypatch.setattr(task_usage, "trace_task_ret", lambda *_: "result")
    result, (_, *memory) = task_usage.measure_trace("pay", "t1", {})
    assert (result, memory) == ("result", [None, None])
