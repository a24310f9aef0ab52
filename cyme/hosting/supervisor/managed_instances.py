"""Tracks which instances this branch manages and why, which determines their desired state.

The branch manages an instance if the record names this branch, if it prepares the instance's
worker, or if it finds that worker running at its start. It drops the instance when nothing of it is
left here.

During a move, the worker runs here before the record names this branch. It is a *standby worker*
until the record does, or until the move is abandoned. If this branch loses an instance that may
come back, the worker is *held*: the branch neither stops nor restarts it. An instance that must not
have two workers has no standby worker; the branch prepares everything but the start
(``predecessors``).

Laws:

* Finding a running worker never stops or restarts it. Its owner is settled later, because the
  records of this branch may be out of date.
* A worker without a record is left alone.
* A standby worker becomes an ordinary one, and a held worker a standby worker, without a restart.
* The result of a preparation is reported once.
* A worker is held only for a limited time, even if no decision arrives.
"""

from __future__ import annotations

from collections.abc import Callable

from gevent.event import Event as Signalled

from cyme.base.clock import Clock
from cyme.controller.application.known import SpecInUse
from cyme.controller.application.specs import WorkerDefaults, explicit_spec
from cyme.hosting.supervisor.desired_state import follow_record
from cyme.hosting.supervisor.interfaces import Workers
from cyme.hosting.supervisor.managed_instance import ManagedAs, ManagedInstance
from cyme.hosting.supervisor.predecessors import Predecessors
from cyme.hosting.supervisor.rules import decide
from cyme.hosting.supervisor.rules.state import Decision, Leaving, Memory, Stop
from cyme.hosting.supervisor.substitutes import Substitutes
from cyme.models.application import FindApplication
from cyme.models.names import direct_queue, node_name
from cyme.models.records import Broker, Instance
from cyme.models.status import InstanceState
from cyme.models.workers import Process
from cyme.store.journal.log import Journal
from cyme.store.records import RecordStore
from cyme.values import replace

#: A worker that survived the branch's absence is held this long without a decision, in seconds.
#: That is longer than the branches need to agree on its owner.
UNDECIDED_S = 60.0


class ManagedInstances:
    """The instances that are managed here, and which of them something happened to.

    Args:
        journal: Records every decision.
        default_broker: That of instances whose app has none (any more).
        is_unfenced: Returns whether this branch may start, stop and signal workers at this moment.
        keeps: Returns whether the worker of an instance that another branch owns is to go on, as
            this branch is about to own it again.
        on_standby: Called once for every preparation: the instance, whether its worker runs, why.
        predecessors: Asks other branches for workers; None where there are no others.
        substitutes: Pings the workers of branches that cannot be asked; None likewise.
        why_misplaced: Returns why the worker of an instance must not run on this machine.
        why_wait: Returns why no worker may start on a broker yet, as after a restore.
    """

    def __init__(
        self,
        *,
        records: RecordStore,
        find_application: FindApplication,
        workers: Workers,
        journal: Journal,
        clock: Clock,
        defaults: WorkerDefaults,
        default_broker: Broker,
        is_unfenced: Callable[[], bool],
        keeps: Callable[[str], bool],
        on_standby: Callable[[Instance, bool, str], None],
        spec_in_use: SpecInUse = explicit_spec,
        predecessors: Predecessors | None = None,
        substitutes: Substitutes | None = None,
        why_misplaced: Callable[[Instance], str],
        why_wait: Callable[[Broker], str],
    ) -> None:
        self.records = records
        self.workers = workers
        self.journal = journal
        self.clock = clock
        self.find_application = find_application
        self.why_misplaced = why_misplaced
        self.is_unfenced = is_unfenced
        self.spec_in_use = spec_in_use
        self._defaults = defaults
        self._default_broker = default_broker
        self._keeps = keeps
        self._on_standby = on_standby
        self._predecessors = predecessors
        self._substitutes = substitutes
        self._why_wait = why_wait
        self.by_name: dict[str, ManagedInstance] = {}
        self._is_emptied = False  # whether all workers must stop
        #: The instances whose workers are prepared here; None once the result is reported.
        self.standby: dict[str, Instance | None] = {}
        self.outdated: set[str] = set()  # instances whose desired state is outdated
        self.touched: set[str] = set()  # instances that need a decision
        self._listeners: list[Callable[[], None]] = []
        self._changed = Signalled()  # set at the next change of state
        self.starting: set[str] = set()
        self.restarts = 0  # how often a worker was started again
        self.crashes = 0

    # --- changes --------------------------------------------------------------------------------

    def notify(self, listener: Callable[[], None]) -> None:
        """Call ``listener`` after each ``touch``. It must not wait."""
        self._listeners.append(listener)

    def touch(self, *names: str) -> None:
        self.touched.update(names)
        for listener in self._listeners:
            listener()

    def take_touched(self) -> set[str]:
        """Return the instances that need a decision, and begin a new set of them."""
        touched = self.touched
        self.touched = set()
        return touched

    def empty(self) -> None:
        """Make all workers stop, and start none from now on."""
        self._is_emptied = True
        self.outdate(*self.by_name)

    def outdate(self, *names: str) -> None:
        self.outdated.update(names)
        self.touch(*names)

    def accept(self, managed: ManagedInstance, decision: Decision) -> None:
        """Store the memory of a decision, and record its events."""
        before = managed.memory
        after = decision.memory
        name = managed.name
        managed.memory = after
        self.restarts += max(0, after.restarts - before.restarts)
        self.crashes += max(0, after.crashes - before.crashes)
        if after.quarantined != before.quarantined:
            self.refresh(name)  # its worker is started without those queues
        if after.process is not None:
            managed.survived &= after.process == before.process
            queues = after.declared.keys()
            took_s = after.start_took_s
            if (queues, took_s) != (before.declared.keys(), before.start_took_s):
                self.workers.remember(name, queues=queues, start_took_s=took_s)
        was = {"was": before.state.value} if before.state is not after.state else {}
        for event in decision.events:
            facts = {"state": after.state.value, **was}
            self.report(event.kind, event.reason, managed, **facts)
            was = {}
        if before.state is after.state:
            return
        managed.since_wall = self.clock.wall()
        self.touch(name)  # something may follow from its new state
        if after.state is InstanceState.STARTING:
            self.starting.add(name)
        elif name in self.starting:
            self.starting.remove(name)
            self.touch_pending()
        self.announce()

    def touch_pending(self) -> None:
        """Reconcile the instances that may be waiting for other starts."""
        instances = self.by_name.values()
        self.touch(*(i.name for i in instances if i.memory.state is InstanceState.PENDING))

    def report(self, kind: str, reason: str, managed: ManagedInstance, **facts: str) -> None:
        self.journal.record(kind, reason, app=managed.app, instance=managed.name, **facts)

    def announce(self) -> None:
        """Wake all current waiters; later ones wait for the next change."""
        changed = self._changed
        self._changed = Signalled()
        changed.set()

    def wait(self, done: Callable[[], bool], timeout_s: float) -> bool:
        """Wait until ``done`` returns true; return whether it did in time."""
        deadline = self.clock.monotonic() + timeout_s
        while not done():
            left_s = deadline - self.clock.monotonic()
            if left_s <= 0:
                return False
            self._changed.wait(left_s)
        return True

    def learnt(self, managed: ManagedInstance) -> None:
        """Refresh the desired state of all instances that run a newly loaded application."""
        instances = self.by_name.values()
        self.outdate(*(each.name for each in instances if each.source == managed.source))
        self.outdated.discard(managed.name)
        self.refresh(managed.name)

    def drop(self, managed: ManagedInstance) -> None:
        self.by_name.pop(managed.name, None)
        self._forget_predecessor(managed)
        self.outdate(managed.name)  # it may have been created again meanwhile

    def fenced(self, managed: ManagedInstance) -> str:
        """Return why no action on an instance is allowed now; empty if actions are allowed."""
        if not self.is_unfenced():
            return "this branch has not synchronized with the cluster yet"
        if managed.managed_as is ManagedAs.HELD and not self._is_emptied:
            return "another branch owns it, and may hand it back"
        # A start begins with the load of the application, which may name the broker.
        if managed.memory.process is None and managed.desired.runs and managed.is_understood:
            return self._why_wait(managed.broker)
        return ""

    def predecessor_on(self, managed: ManagedInstance) -> str:
        """Return the branch whose worker has to end before one may start here; or nothing."""
        desired = managed.desired
        is_ours = managed.managed_as is ManagedAs.OURS
        if is_ours and self._substitutes and (branch := self._substitutes.branch_of(managed.name)):
            return branch
        if not (desired.is_exclusive and desired.runs) or managed.memory.process is not None:
            return ""
        if not is_ours:
            return managed.record.owner
        if not managed.may_run_elsewhere or self._predecessors is None or not self.is_unfenced():
            return ""
        if branch := self._predecessors.branch_of(managed.name):
            return branch
        self._forget_predecessor(managed)
        managed.may_run_elsewhere = False
        return ""

    def look_for_substitute(self, managed: ManagedInstance) -> None:
        """Find out whether another branch has taken an instance over unnoticed. This may wait."""
        if self._substitutes and not (managed.memory.starts or managed.record.pinned):
            self._substitutes.look_for(managed.name, managed.broker)

    def _forget_predecessor(self, managed: ManagedInstance) -> None:
        if self._predecessors is not None:
            self._predecessors.forget(managed.name)

    # --- adoption -------------------------------------------------------------------------------

    def adopt(self) -> None:
        """Adopt the workers of an earlier run of the branch, including those of other owners."""
        owned: list[str] = [each.name for each in self.records.instances_owned()]
        for name in owned:
            self.refresh(name)
        for name in self.workers.orphans(owned):
            record = self.records.instance_or_tombstone(name)
            if record is not None:
                self._begin(record, ManagedAs.HELD)
                continue
            self.journal.record(
                "instance.stray",
                "a worker without an instance runs in this branch's directory; create the "
                "instance again to adopt the worker, or stop the worker by hand",
                instance=name,
            )
        self.outdate(*self.by_name)

    def _adopt(self, managed: ManagedInstance, process: Process) -> None:
        name = managed.name
        before = managed.memory
        queues, _ = self.workers.remembered(name)
        if queues is None:
            # Assume that Cyme gave it the app's declared queues; its application may add others.
            declared = self.records.queues_of(managed.app)
            queues = frozenset({direct_queue(name), *(queue.name for queue in declared)})
        adopted = decide.adopted(process, managed.desired, self.clock.monotonic(), queues)
        managed.memory = replace(adopted, leaving=before.leaving, start_took_s=before.start_took_s)
        managed.survived = True
        why = f"its worker was already running as process {process.pid}"
        facts = {"state": managed.memory.state.value, "was": before.state.value}
        self.report("instance.adopted", why, managed, **facts)

    # --- desired state --------------------------------------------------------------------------

    def refresh(self, name: str) -> ManagedInstance | None:
        """Recompute the desired state of an instance; return the instance if it is managed here."""
        record = self.records.instance_or_tombstone(name)
        managed = self.by_name.get(name)
        managed_as = self._managed_as(name, record, managed)
        is_there = record is not None and not record.deleted
        is_gone = managed_as is ManagedAs.GONE
        if managed is None:
            if record is None or not is_there or is_gone:
                return None
            managed = self._begin(record, managed_as)
        before = managed.managed_as
        managed.managed_as = managed_as
        if before is not managed_as:
            self._forget_predecessor(managed)
            managed.may_run_elsewhere = True
            managed.is_prepared = False
        if record is None or not is_there or is_gone:
            # A remaining record no longer has the broker or the stop timeout, so keep the old ones.
            why = _why_gone(record)
            managed.unwanted(why, removed=True)
            if is_there and before not in (ManagedAs.STANDBY, ManagedAs.GONE):
                self.report("instance.moved-away", why, managed)
        elif managed_as is not ManagedAs.HELD:
            self._follow(managed, record)
        if self._is_emptied:
            why = "its branch is stopping all workers"
            managed.unwanted(why, removed=managed.desired.removed)
        return managed

    def _follow(self, managed: ManagedInstance, record: Instance) -> None:
        before = managed.application
        follow_record(
            managed,
            record,
            self.records,
            self.find_application,
            self._defaults,
            self._default_broker,
            self.spec_in_use,
        )
        if before and managed.application and before.broker_url != managed.application.broker_url:
            # An earlier fork server has read the earlier password.
            managed.restart_asked_at = self.clock.monotonic()

    def _begin(self, record: Instance, managed_as: ManagedAs) -> ManagedInstance:
        now = self.clock.monotonic()
        name = record.name
        (queues, took_s) = self.workers.remembered(name)
        stop = Stop(signal="TERM", since=now)
        memory = Memory(
            since=now,
            leaving=tuple(Leaving(process, stop) for process in self.workers.leaving(name)),
            start_took_s=took_s,
        )
        if managed_as is ManagedAs.STANDBY:
            reason = f"it is starting here, to move from branch {record.owner!r}"
            memory = replace(memory, reason=reason)
        elif queues is not None:
            memory = replace(memory, reason="its worker ended while this branch was not running")
        managed = self.by_name[name] = ManagedInstance(
            record=record,
            node=node_name(name, self.records.branch_id),
            managed_as=managed_as,
            broker=self._default_broker,
            memory=memory,
            since_wall=self.clock.wall(),
            may_run_elsewhere=record.epoch > 1 or record.generation > 1,
        )
        self._follow(managed, record)
        if (running := self.workers.find(name)) is not None:
            self._adopt(managed, running)
        return managed

    # --- why it is managed ----------------------------------------------------------------------

    def _managed_as(
        self, name: str, record: Instance | None, managed: ManagedInstance | None
    ) -> ManagedAs:
        if record is not None and record.owner == self.records.branch_id:
            if managed is not None:
                managed.undecided_since = None
            return ManagedAs.OURS
        if record is None or record.deleted:
            return ManagedAs.GONE
        if name in self.standby and not self._why_impossible(record):
            return ManagedAs.STANDBY
        if managed is None:
            return ManagedAs.GONE
        if not self.is_unfenced() and managed.managed_as is not ManagedAs.GONE:
            # The records may be outdated, so the instance is not given up yet.
            managed.undecided_since = None
            return ManagedAs.HELD
        return ManagedAs.HELD if self._is_held(record, managed) else ManagedAs.GONE

    def _is_held(self, record: Instance, managed: ManagedInstance) -> bool:
        if self._keeps(record.name):
            return True
        if not (managed.is_alive and managed.survived and record.home == self.records.branch_id):
            return False
        now = self.clock.monotonic()
        if managed.undecided_since is None:
            managed.undecided_since = now
        return now - managed.undecided_since < UNDECIDED_S

    # --- standby workers ------------------------------------------------------------------------

    def report_standby(self, name: str) -> None:
        """Report the result of a preparation, once it is known."""
        instance = self.standby[name]
        managed = self.by_name.get(name)
        record = self.records.instance_or_tombstone(name)
        impossible = self._why_impossible(record)
        came_to = None
        if impossible:
            came_to = False, impossible
        elif managed is not None and not managed.is_busy:
            came_to = _came_to(managed)
        if impossible or (record is not None and record.owner == self.records.branch_id):
            del self.standby[name]
        elif came_to is not None:
            self.standby[name] = None
        if came_to is not None and instance is not None:
            self._on_standby(instance, *came_to)

    def _why_impossible(self, record: Instance | None) -> str:
        if record is None:
            return "this branch has no record of it"
        if record.deleted:
            return "it was deleted"
        if self.records.app(record.app) is None:
            return f"this branch does not know its app {record.app!r}"
        return ""


def _came_to(managed: ManagedInstance) -> tuple[bool, str] | None:
    """Return whether a standby worker runs, and why; None while that is undecided."""
    desired = managed.desired
    memory = managed.memory
    if not desired.is_enabled:
        return True, "it is not enabled, so no worker has to start"
    if not desired.runs:
        return False, desired.why_not
    if memory.state is InstanceState.RUNNING and memory.answered_since is not None:
        return True, memory.reason
    if managed.is_prepared and desired.is_exclusive and memory.process is None:
        return True, "its worker starts here when the old one has ended"
    # The first failure is retried at once. A worker that fails again will not run soon.
    if memory.state in (InstanceState.BACKOFF, InstanceState.DISABLED):
        return False, memory.reason
    return None


def _why_gone(record: Instance | None) -> str:
    if record is None:
        return "its record no longer exists"
    return "it was deleted" if record.deleted else f"branch {record.owner!r} runs it now"
