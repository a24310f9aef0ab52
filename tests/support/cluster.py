"""A fake supervisor and fake branches, whose answers a test sets."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence

from cyme.base.text.arguments import Unmasked
from cyme.brokers.interfaces import QueueStatus
from cyme.errors import Conflict, CymeError
from cyme.models.branches import BranchInfo, BranchState, ClusterView
from cyme.models.broker import BrokerStorage
from cyme.models.figures.vitals import InstanceVitals, QueueVitals
from cyme.models.records import BranchId, Broker, Instance
from cyme.models.status import UNSEEN, InstanceState, InstanceStatus
from cyme.models.tasks import WaitingTask
from cyme.models.workers import FAILURES_FATAL, EarlierWorker, TaskHolders, WorkerProgress
from cyme.values import replace
from tests.support.clock import WALL_S

#: The states of a branch that manages no workers.
_GONE = frozenset({BranchState.FAILED, BranchState.LEFT})


class FakeSupervisor:
    """The supervisor's interface for use cases, with answers that a test sets.

    Attributes:
        statuses: The state of each instance; a missing instance has not been observed yet.
        restarted: Instances whose restart was asked for, in order.
        waited: Instances that were waited for, in order.
        left: Instances that still have a worker here, whichever branch owns them.
        instance_vitals: The vitals of the instances that this branch owns.
        running_s: The uptime of each instance's worker, in seconds.
        troubles: The problem that keeps each instance from working.
        limited: The calls of ``limit_stop``, as instance and seconds, in order.
    """

    def __init__(self) -> None:
        self.statuses: dict[str, InstanceStatus] = {}
        self.restarted: list[str] = []
        self.waited: list[str] = []
        self.left: list[str] = []
        self.instance_vitals: list[InstanceVitals] = []
        self.running_s: dict[str, float] = {}
        self.listed: dict[str, tuple[str, ...]] = {}  # ids of tasks that earlier workers list
        self.earlier: list[EarlierWorker] = []
        self.ended: list[tuple[str, int]] = []  # earlier workers, by instance and pid
        self.obstacles: dict[str, str] = {}
        self.troubles: dict[str, str] = {}
        self.limited: list[tuple[str, float]] = []

    def runs(self, instance: str, *pids: int) -> None:
        self.statuses[instance] = InstanceStatus(
            state=InstanceState.RUNNING, reason="it answers", pids=pids or (4711,), since=WALL_S
        )

    def status(self, instance: str) -> InstanceStatus:
        return self.statuses.get(instance, UNSEEN)

    def progress(self, instance: str) -> WorkerProgress:
        """Derive the progress from the status. A running worker has been up for an hour."""
        status = self.status(instance)
        is_running, is_failing = (status.state == state for state in ("running", "backoff"))
        return WorkerProgress(
            instance=instance,
            is_current=is_running,
            is_failing=is_failing,
            failures=FAILURES_FATAL if is_failing else 0,
            trouble=status.reason,
            up_s=3600.0 if is_running else 0.0,
        )

    def trouble(self, instance: str) -> str:
        return self.troubles.get(instance, "")

    def wait_for(
        self, instance: str, states: Collection[InstanceState], timeout_s: float
    ) -> InstanceStatus:
        self.waited.append(instance)
        return self.status(instance)

    def wait_left(self, timeout_s: float, *, staying: Collection[str] = ()) -> list[str]:
        return [name for name in self.left if name not in staying]

    def restart(self, instance: str) -> None:
        self.restarted.append(instance)

    def limit_stop(self, instance: str, within_s: float) -> bool:
        self.limited.append((instance, within_s))
        return True

    def vitals(self) -> list[InstanceVitals]:
        return self.instance_vitals

    def uptimes(self, instances: Collection[str]) -> Mapping[str, float]:
        return {name: self.running_s[name] for name in instances if name in self.running_s}

    def task_holders(self, instances: Collection[str]) -> Mapping[str, TaskHolders]:
        return {
            name: TaskHolders(self.running_s.get(name), self.listed.get(name, ()))
            for name in instances
            if name in self.running_s or name in self.listed
        }

    def earlier_workers(self) -> list[EarlierWorker]:
        return self.earlier

    def end_earlier_worker(self, instance: str, pid: int) -> None:
        self.ended.append((instance, pid))

    def obstacle(self, instance: str) -> str:
        return self.obstacles.get(instance, "")


class FakeWatching:
    """The queue watcher's interface for use cases, without a broker.

    Attributes:
        depths: How many messages wait in each queue.
        queue_vitals: The rows of the queues that are watched.
        asked: How often ``rows`` was called.
        failure: Raised instead of an answer, unless it is None.
    """

    def __init__(self) -> None:
        # It needs gevent, and the simulator imports this module without that.
        from cyme.watching.queues.monitor import QueuePollers  # noqa: PLC0415

        self.pollers = QueuePollers()
        self.depths: dict[str, int] = {}
        self.depth_doubt = ""
        self.queue_vitals: tuple[QueueVitals, ...] = ()
        self.asked = 0
        self.failure: CymeError | None = None

    def rows(self) -> tuple[QueueVitals, ...]:
        self.asked += 1
        return self.queue_vitals

    def watch_also(self, queues: object) -> None:
        """Do nothing, because a test sets the rows."""

    def watch_strays(self, broker: object, queues: object) -> None:
        """Likewise."""

    def known(self) -> tuple[QueueVitals, ...]:
        return self.queue_vitals

    def polled(self, _broker: Broker, _queue: str) -> Sequence[tuple[float, int]]:
        """Return no earlier depths, because nothing polls."""
        return ()

    def ask(self, broker: Broker, app: str, queue: str, *, timeout_s: float) -> QueueVitals:
        if self.failure is not None:
            raise self.failure
        depth = self.depths.get(queue, 0)
        return QueueVitals(app=app, name=queue, broker=broker.masked_url, depth=depth)

    look = ask

    def ask_all(
        self,
        broker: Broker,
        app: str,
        queues: Sequence[str],
        *,
        with_reserved: bool,
        timeout_s: float,
    ) -> list[QueueVitals]:
        read = self.ask if with_reserved else self.look
        return [read(broker, app, queue, timeout_s=timeout_s) for queue in queues]

    def statuses(
        self, broker: Broker, queues: Sequence[str], *, timeout_s: float
    ) -> Mapping[str, QueueStatus]:
        if self.failure is not None:
            raise self.failure
        doubt = self.depth_doubt
        return {it: QueueStatus(depth=self.depths.get(it, 0), depth_doubt=doubt) for it in queues}

    def purge(self, broker: Broker, queue: str, *, count_max: int, timeout_s: float) -> int:
        if self.failure is not None:
            raise self.failure
        if self.depths.get(queue, 0) > count_max:
            raise Conflict("There are more.")
        return self.depths.pop(queue, 0)

    def storage(self, broker: Broker, *, timeout_s: float) -> BrokerStorage:
        if self.failure is not None:
            raise self.failure
        return BrokerStorage()

    def waiting(
        self, broker: Broker, queue: str, *, count: int, timeout_s: float
    ) -> Sequence[WaitingTask]:
        if self.failure is not None:
            raise self.failure
        there = min(count, self.depths.get(queue, 0))
        return [
            WaitingTask(uuid=f"u{number}", unmasked=Unmasked("(1,)")) for number in range(there)
        ]


class FakeMembers:
    """The ``Members`` port: a test names the branches, and the calls to them are recorded.

    Args:
        *infos: The branches; the first is this one.

    Attributes:
        forwarded: Every call: the branch, the call's name, its arguments.
        answer: Performs a forwarded call; takes the branch, the name and the arguments.
        statuses: The status of other branches' instances, with its age; unknown if missing.
        fenced: Whether this branch does not know yet what it owns.
        taken: The names of the instances that were taken over, in order.
        failure: Raised by a takeover, unless it is None.
        before_take: Called before an instance is taken over; may wait.
        keep: Called with the record of an instance that was taken over.
        drained_at_start: Whether this branch would be drained after a restart.
        deleted: Branches that were deleted.
        paused_at: When this branch was last paused.
        of_last_life: The branches that it knew before its start, and has not met since.
    """

    def __init__(self, *infos: BranchInfo) -> None:
        self._infos = {info.id: info for info in infos}
        self._here = infos[0].id
        self.forwarded: list[tuple[str, str, Mapping[str, object]]] = []
        self.answer: Callable[[str, str, Mapping[str, object]], object] = lambda *_: None
        self.statuses: dict[str, tuple[InstanceStatus, float]] = {}
        self.fenced = False
        self.taken: list[str] = []
        self.failure: CymeError | None = None
        self.before_take: Callable[[], object] = lambda: None
        self.keep: Callable[[Instance], object] = lambda _record: None
        self.drained_at_start = False
        self.deleted: set[BranchId] = set()
        self.paused_at = 0.0
        self.of_last_life: set[BranchId] = set()

    def ids(self) -> Sequence[BranchId]:
        return sorted(self._infos)

    def absent(self) -> Sequence[BranchId]:
        absent = (info.id for info in self._infos.values() if info.state in _GONE)
        return sorted({*absent, *self.deleted})

    def info(self, branch: str) -> BranchInfo | None:
        return self._infos.get(BranchId(branch))

    def view(self) -> ClusterView:
        return ClusterView(
            name="test",
            branch=self._here,
            digest="0123456789abcdef",
            fenced=self.fenced,
            branches=tuple(self._infos[branch] for branch in self.ids()),
            epochs=dict.fromkeys(self.ids(), 0),
        )

    def status(self, instance: Instance) -> tuple[InstanceStatus, float]:
        unknown = InstanceStatus(state=InstanceState.UNKNOWN, reason="nobody has reported it")
        return self.statuses.get(instance.name, (unknown, 0.0))

    def pids(self, instance: Instance) -> tuple[int, ...]:
        return self.status(instance)[0].pids

    def returned_at(self) -> float:
        return self.paused_at

    def remembered(self) -> Sequence[BranchId]:
        return sorted(self.of_last_life - self.deleted)

    def is_unfenced(self) -> bool:
        return not self.fenced

    def change(self, branch: str, **changes: object) -> None:
        id_ = BranchId(branch)
        info = self._infos.get(id_, BranchInfo(id=id_))
        self._infos[id_] = replace(info, **changes)  # type: ignore[arg-type]  # trust the test

    def forward(
        self, branch: BranchId, call: str, arguments: Mapping[str, object], *, timeout_s: float
    ) -> object:
        self.forwarded.append((branch, call, arguments))
        return self.answer(branch, call, arguments)

    def take(self, instance: Instance, *, timeout_s: float) -> Instance:
        """Make this branch the instance's home and owner, and return the new record."""
        self.before_take()
        if self.failure is not None:
            raise self.failure
        self.taken.append(instance.name)
        here = self._here
        record = replace(instance, home=here, owner=here, epoch=instance.epoch + 1)
        self.keep(record)
        return record

    def delete(self, branch: BranchId) -> None:
        self._infos.pop(branch, None)
        self.deleted.add(branch)

    def drain(self, drained: bool, *, remembered: bool = True) -> None:
        if remembered:
            self.drained_at_start = drained
        self.change(self._here, drained=drained)
