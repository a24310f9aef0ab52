"""Measures the memory of workers, counting once the pages that their processes share.

The supervisor reads the resident sizes (RSS) often, which is cheap, but their sum counts a
shared page for every process. The proportional size (PSS) divides each page among its users. The
kernel walks all pages for that, so this task reads it less often, and outside the reconcile loop.
Only the proportional size is compared with ``max_memory``. It is read often while the sum of the
resident sizes is over that limit.
"""

from __future__ import annotations

from math import inf

from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.hosting.supervisor.managed_instance import ManagedInstance, MemorySample
from cyme.hosting.supervisor.managed_instances import ManagedInstances
from cyme.hosting.supervisor.rules.memory_growth import with_sample
from cyme.hosting.supervisor.rules.restart_policy import measured
from cyme.models.status import InstanceState
from cyme.models.workers import ProcessStatus

MEMORY_SAMPLE_PERIOD_S = 1.0

#: Seconds between two measurements of a worker: as a rule, and at the least.
INTERVAL_S = 30.0
INTERVAL_S_MIN = 2.0
#: The same while its resident sizes stay as they are. Each floor still gets two measurements.
INTERVAL_S_MAX = 120.0

_CHANGING = frozenset({InstanceState.STARTING, InstanceState.STOPPING})


class MemoryMonitor(PeriodicTask):
    """Measures the present worker of each instance; earlier workers are not included."""

    def __init__(self, instances: ManagedInstances) -> None:
        super().__init__(
            self.measure, period_s=MEMORY_SAMPLE_PERIOD_S, what="measuring the memory of workers"
        )
        self._instances = instances

    def measure(self) -> None:
        for managed in list(self._instances.by_name.values()):
            status = managed.process_status
            is_up = managed.is_alive and managed.memory.state not in _CHANGING
            if is_up and status is not None and self._needs_sample(managed, status):
                self._measure(managed, status)

    def _needs_sample(self, managed: ManagedInstance, status: ProcessStatus) -> bool:
        latest = managed.memory_sample
        use = managed.memory.use
        limit = managed.desired.max_memory_bytes
        if latest is None or limit != use.limit_bytes:
            return True
        may_be_over = limit is not None and max(status.memory_bytes, use.used_bytes) > limit
        is_outdated = latest.by_pid.keys() != set(status.pids)
        interval_s = INTERVAL_S_MAX if status.memory_bytes == latest.resident_bytes else INTERVAL_S
        if may_be_over or is_outdated:
            interval_s = INTERVAL_S_MIN
        return self._instances.clock.monotonic() - latest.at >= interval_s

    def _measure(self, managed: ManagedInstance, status: ProcessStatus) -> None:
        process = managed.memory.process
        before = managed.memory_sample
        by_pid = self._instances.workers.proportional_memory(status.pids)
        # Other greenlets ran meanwhile, so the worker may have ended.
        if process is None or process != managed.memory.process or status.pids[0] not in by_pid:
            return
        used = sum(by_pid.values())
        now = self._instances.clock.monotonic()
        floors = with_sample(
            before.floors if before else (),
            age_s=status.age_s,
            memory_bytes=used,
            processes=len(by_pid),
        )
        managed.last_sample = MemorySample(process, now, by_pid, floors, status.memory_bytes)
        fresh = None if before else self._instances.workers.fresh_memory(process)
        managed.memory = measured(
            managed.desired,
            managed.memory,
            used_bytes=used,
            age_s=status.age_s,
            fresh_bytes=fresh,
            kept_bytes=self._instances.workers.kept_memory(process, status.pids),
        )
        if (life_s := managed.memory.use.exceeded_after_s) < inf:
            managed.overflows[process.digest] = life_s, self._instances.clock.wall()
        if managed.desired.max_memory_bytes is not None:
            self._instances.touch(managed.name)
