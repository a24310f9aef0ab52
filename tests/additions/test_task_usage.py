"""The last event of a task has the processor time and the memory that the kernel has counted."""

from resource import RUSAGE_SELF
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
from celery.concurrency import solo

from cyme.inside.worker import task_usage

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

    def reset_peak(_):
        if not can_reset:
            raise PermissionError
        own["ru_maxrss"] = own["size"]

    def getrusage(who):
        return SimpleNamespace(**(own if who == RUSAGE_SELF else children))

    monkeypatch.setattr(task_usage, "getrusage", getrusage)
    monkeypatch.setattr(task_usage, "_resident_kib", lambda: own["size"])
    monkeypatch.setattr(task_usage, "Path", lambda _: Mock(write_bytes=reset_peak))
    worker.pool_cls = solo.TaskPool
    worker.start(task_usage.install)
    for uuid in "abcd":
        worker.receive(uuid, name="render")
    worker.begin()
    usages = [each["cyme_usage"] for each in worker.events.of("task-succeeded")]
    assert usages == [(1_500_000, peak_kib, kept) for kept in (None, None, None, used)]
