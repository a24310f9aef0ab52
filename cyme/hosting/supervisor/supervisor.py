"""The reconcile loop, which keeps the workers of this branch running as the records say.

One greenlet reconciles an instance when its record, process, answer or broker changes, or when an
action ends. Once a second it also checks every process, which costs a few reads of ``/proc``, and
decides again about the instances that are not settled. The rules decide, and a bounded pool
performs the actions. The loop itself never waits, so one slow worker, broker or disk delays no
other instance.

A branch of a cluster may have lost its instances to other branches, and must not act until it
knows. So every decision checks whether the branch is fenced, and every action checks again.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from math import inf

import gevent

from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.brokers.interfaces import BrokerView
from cyme.brokers.monitors import Brokers
from cyme.controller.application.builds import Builds
from cyme.controller.application.known import LoadedApplications
from cyme.hosting.supervisor.actions import LEARN_PERIOD_S, ActionRunner
from cyme.hosting.supervisor.desired_state import concerned
from cyme.hosting.supervisor.earlier_workers import earlier_workers, task_holders
from cyme.hosting.supervisor.managed_instance import ManagedAs, ManagedInstance, polled_nodes
from cyme.hosting.supervisor.managed_instances import ManagedInstances
from cyme.hosting.supervisor.release_progress import held_change, progress_of
from cyme.hosting.supervisor.rules import decide
from cyme.hosting.supervisor.rules.memory_growth import steady_growth
from cyme.hosting.supervisor.rules.restart_policy import (
    is_asked,
    is_too_large,
    why_limit_too_low,
    why_restart,
)
from cyme.hosting.supervisor.rules.running import trouble_of
from cyme.hosting.supervisor.rules.state import Situation, Timeouts
from cyme.hosting.supervisor.start_slots import may_start
from cyme.hosting.supervisor.turns import RestartTurns
from cyme.models.figures.histogram import Histogram
from cyme.models.figures.vitals import InstanceVitals
from cyme.models.records import Broker, Instance, Record
from cyme.models.releases import is_paced
from cyme.models.status import NO_SUCCESSOR, UNSEEN, ChangeState, InstanceState, InstanceStatus
from cyme.models.workers import EarlierWorker, TaskHolders, WorkerProgress
from cyme.values import replace
from cyme.watching.vitals.measures import RECONCILE_BOUNDS_S

logger = logging.getLogger(__name__)

POLL_PERIOD_S = 1.0

#: The loop yields after this many instances, for this many seconds. With a zero sleep, the event
#: loop would run ready greenlets, but no timers.
YIELD_EVERY = 25
YIELD_S = 0.0005

#: A start whose application loads for longer than this many seconds stops blocking other starts.
LOAD_BLOCKS_STARTS_FOR_S = 5.0

#: Changes within one state (reason, processes) are reported at most once in this many seconds.
SAME_STATE_PERIOD_S = 1.0

#: Until an application was loaded, it is not known on which broker its worker will be.
_ASSUMED = BrokerView(True, 0.0)

#: While a restart is due, the machine is checked for its successor this often, in seconds.
PROBE_PERIOD_S = 5.0

#: In these states a worker may be running tasks.
_WORKING = (InstanceState.RUNNING, InstanceState.UNKNOWN)


class Supervisor:
    """Keeps the workers of this branch.

    Args:
        parallel_starts: How many workers may start at once, 1 or more. The same number again is
            allowed for instances that were running until then.
        on_status: Called with every change of an instance's status, for changes within one state
            once a second at most. It must neither wait nor raise.
    """

    def __init__(
        self,
        instances: ManagedInstances,
        *,
        brokers: Brokers,
        turns: RestartTurns,
        applications: LoadedApplications,
        builds: Builds,
        policy: Timeouts,
        parallel_starts: int,
        on_status: Callable[[str, InstanceStatus], None],
    ) -> None:
        self._instances = instances
        self._managed = instances.by_name
        self._brokers = brokers
        self._turns = turns
        self._policy = policy
        self._clock = instances.clock
        self._parallel_starts = parallel_starts
        self._builds = builds
        self._actions = ActionRunner(instances, brokers, applications, builds, policy)
        self._was_unfenced = False
        self._broker_views: Mapping[Broker, BrokerView] = {}
        self._on_status = on_status
        self._loop = PeriodicTask(
            self._run_round, period_s=self._pause_s, what="reconciling", is_due=True
        )
        self._look_at = 0.0  # when to check all instances next
        self.reconciles = Histogram(RECONCILE_BOUNDS_S)  # how long they took, in seconds

    # --- life -----------------------------------------------------------------------------------

    def start(self) -> None:
        """Adopt the workers that an earlier run left, then begin to reconcile."""
        self._instances.notify(self._loop.wake)
        self._brokers.notify(self._loop.wake)
        self._instances.workers.notify(self._instances.touch)
        self._instances.records.listen(self._on_records)
        self._instances.adopt()
        self._loop.start()

    def stop(self, timeout_s: float) -> None:
        """End the loop; the workers stay running and are adopted at the next start."""
        self._loop.stop(timeout_s)
        self._actions.stop(timeout_s)

    def stop_workers(self, timeout_s: float) -> bool:
        """Stop every worker of this branch gracefully; return whether all were gone in time."""
        self._instances.empty()
        return self._instances.wait(lambda: not self.running(), timeout_s)

    def _on_records(self, records: Sequence[Record], _here: bool) -> None:
        self._instances.outdate(*concerned(records, self._instances.records))

    # --- the loop -------------------------------------------------------------------------------

    def _run_round(self) -> None:
        is_due = self._clock.monotonic() >= self._look_at
        try:
            self.reconcile(everything=is_due)
        finally:
            if is_due:
                self._look_at = self._clock.monotonic() + POLL_PERIOD_S

    def _pause_s(self) -> float:
        return max(self._look_at - self._clock.monotonic(), YIELD_S)

    def reconcile(self, *, everything: bool = True) -> None:
        """Reconcile the touched instances; with ``everything``, check all the others too."""
        began = self._clock.monotonic()
        instances = self._instances
        self._take_changes()
        if everything:
            self._take_news_of_applications()
        touched = instances.take_touched()
        names = [*self._managed, *touched.difference(self._managed)] if everything else touched
        for count, name in enumerate(names, start=1):
            try:
                self._reconcile(name, is_touched=name in touched)
            except Exception:  # one instance's error must not stop the others
                logger.exception("reconciling instance %s failed", name)
            if count % YIELD_EVERY == 0:
                gevent.sleep(YIELD_S)
        if names:
            self._brokers.set_polled(polled_nodes(self._managed.values(), self._clock.monotonic()))
        self.reconciles.observe(self._clock.monotonic() - began)

    def _take_changes(self) -> None:
        """Take in answers, and touch all instances if a broker or the fence changed."""
        for node, answer in self._brokers.take_answers().items():
            if (managed := self._managed.get(node.partition("@")[0])) is not None:
                managed.take_answer(answer)
                self._instances.touched.add(managed.name)
        before = self._was_unfenced, self._broker_views
        self._was_unfenced = self._instances.is_unfenced()
        self._broker_views = dict(self._brokers.views())
        if before != (self._was_unfenced, self._broker_views):
            self._instances.touched.update(self._managed)

    def _take_news_of_applications(self) -> None:
        """Apply applications that were loaded for another purpose, such as an API request."""
        by_source = {each.source: each for each in self._managed.values() if each.source}
        records = self._instances.records
        for managed in by_source.values():
            spec = self._instances.spec_in_use(managed.record, records.app(managed.app))
            as_it_runs = replace(managed.record, spec=spec)
            if self._instances.find_application(as_it_runs, None) is not managed.application:
                self._instances.learnt(managed)

    def _reconcile(self, name: str, *, is_touched: bool) -> None:
        instances = self._instances
        managed = self._managed.get(name)
        if name in instances.outdated or (managed and managed.managed_as is ManagedAs.HELD):
            instances.outdated.discard(name)
            managed = instances.refresh(name)
            is_touched = True
        if managed is not None and not managed.is_busy:
            now = self._clock.monotonic()
            if not is_touched and managed.is_at_rest(instances.workers, now):
                managed.rest(now)
            elif managed.observe(instances.workers, now) or is_touched or not managed.is_settled:
                self._decide(managed, now)
                self._report_status(managed, now)
        elif managed is not None and managed.loading is not None:
            self._watch_load(managed, self._clock.monotonic())
        if name in instances.standby:
            instances.report_standby(name)

    def _watch_load(self, managed: ManagedInstance, now: float) -> None:
        """Watch a start that waits for its application to load, which may hang."""
        self._actions.reconsider(managed)
        if managed.loads_long or now - managed.memory.since >= LOAD_BLOCKS_STARTS_FOR_S:
            managed.loads_long = True
            awaits_build = self._builds.is_pending(managed.source)
            decision = decide.loading(managed.memory, awaits_build=awaits_build)
            if decision.memory != managed.memory:
                self._instances.accept(managed, decision)
        self._report_status(managed, now)

    def _decide(self, managed: ManagedInstance, now: float) -> None:
        instances = self._instances
        before = managed.memory
        fenced = instances.fenced(managed)
        if before.process is not None:
            managed.survived |= not instances.is_unfenced()
        managed.waits_for = self._waits_for(managed)
        managed.waits_for_code = managed.needs_load(now)
        is_load_due = managed.waits_for_code and now >= managed.learn_at
        if is_load_due and not self._builds.is_pending(managed.source):
            managed.learn_at = now + LEARN_PERIOD_S
            self._actions.learn(managed)
        # The application may choose the broker, which is unknown until it has loaded.
        view = self._brokers.view_of(managed.broker) if managed.is_understood else _ASSUMED
        is_due = managed.is_alive and managed.desired.runs and why_restart(managed.desired, before)
        has_turn = not managed.waits_for or is_asked(managed.desired, before)
        if self._is_probing(managed, now, is_due=bool(is_due) and has_turn):
            return  # the result touches the instance
        managed.waits_for_broker = bool(is_due) and view.up is not True
        # A standby worker goes as far as its start first, which shows that it could run here.
        is_tried = managed.is_prepared or managed.managed_as is not ManagedAs.STANDBY
        starting = [self._managed[name] for name in instances.starting & self._managed.keys()]
        is_loading = any(each.loads_long and each.source == managed.source for each in starting)
        observed = replace(
            managed.observed(instances.workers, view, now),
            may_start=may_start(managed, starting, self._parallel_starts),
            starts_under_way=len(starting),
            is_loading=is_loading,
            awaits_build=is_loading and self._builds.is_pending(managed.source),
            fenced=fenced,
            predecessor_on=instances.predecessor_on(managed) if is_tried else "",
        )
        case = Situation(managed.desired, observed, self._policy, managed.name, now)
        decision = decide.decide(case, before)
        managed.answer = None
        if not fenced:
            managed.stop_within_s = None
            managed.to_end = frozenset()
        instances.accept(managed, decision)
        self._actions.perform(managed, decision.actions, before)

    def _is_probing(self, managed: ManagedInstance, now: float, *, is_due: bool) -> bool:
        """Check now and then whether a successor could start; return whether a check is under way.

        The check writes to the disk, so it runs outside the loop.
        """
        if not is_due or managed.memory.state not in _WORKING:
            managed.obstacle = ""
            managed.probed_at = -inf
            return False
        if not managed.is_probing and now >= managed.probed_at + PROBE_PERIOD_S:
            self._actions.probe(managed)
        return managed.is_probing

    def _waits_for(self, managed: ManagedInstance) -> str:
        """Return the instance that has the restart turn, if this one is waiting for it.

        An instance keeps its turn until it runs with the change, or should no longer run.
        """
        desired = managed.desired
        memory = managed.memory
        # An adopted worker may not have answered yet, but it is running tasks.
        is_well = managed.is_alive and memory.state is InstanceState.RUNNING
        may_work = is_well or (managed.is_alive and memory.state is InstanceState.UNKNOWN)
        # An instance whose code does not load must not keep the others waiting.
        if desired.runs and why_restart(desired, memory) is not None and not managed.load_error:
            release = self._instances.records.release(managed.app)
            needs_turn = may_work and not (release and is_paced(release, managed.name))
            # The worker that has the turn may finish tasks for hours, and memory grows meanwhile.
            needs_turn = needs_turn and not is_too_large(desired, memory)
            return self._turns.take(managed.app, managed.name) if needs_turn else ""
        if is_well or not desired.runs:
            self._turns.leave(managed.app, managed.name)
        return ""

    # --- requests -------------------------------------------------------------------------------

    def nudge(self) -> None:
        """Reconcile at once."""
        self._loop.wake()

    def restart(self, instance: str) -> None:
        if (managed := self._managed.get(instance)) is not None:
            asked = managed.desired.restarts_asked + 1
            managed.desired = replace(managed.desired, restarts_asked=asked)
            managed.restart_asked_at = self._clock.monotonic()
            managed.probed_at = -inf
            self._instances.touch(instance)

    def limit_stop(self, instance: str, within_s: float) -> bool:
        managed = self._managed.get(instance)
        if managed is not None:
            managed.stop_within_s = within_s
            self._instances.touch(instance)
        return managed is not None

    def end_earlier_worker(self, instance: str, pid: int) -> None:
        if (managed := self._managed.get(instance)) is not None:
            managed.to_end |= {pid}
            self._instances.touch(instance)

    def obstacle(self, instance: str) -> str:
        managed = self._managed.get(instance)
        if managed is None or managed.launch is None:
            return ""
        if managed.memory.state not in _WORKING:
            return ""  # it does no work that could be lost
        return self._instances.workers.obstacle(managed.launch)

    def prepare(self, instance: Instance) -> None:
        """Run the worker of an instance that another branch owns as if this one owned it.

        An existing worker here keeps running. ``on_standby`` is called once with the result. When
        the record names this branch it is an instance like any other.
        """
        managed = self._managed.get(instance.name)
        if managed and managed.memory.state in (InstanceState.BACKOFF, InstanceState.DISABLED):
            self.restart(instance.name)  # it is tried anew
        self._instances.standby[instance.name] = instance
        self._instances.outdate(instance.name)

    def abandon(self, name: str) -> None:
        """Stop a standby or held worker. Instances that this branch owns are not affected."""
        self._instances.standby.pop(name, None)
        if (managed := self._managed.get(name)) is not None:
            managed.survived = False
        self._instances.outdate(name)

    def wait_for(
        self, instance: str, states: Collection[InstanceState], timeout_s: float
    ) -> InstanceStatus:
        self._instances.wait(lambda: self.status(instance).state in states, timeout_s)
        return self.status(instance)

    def wait_left(self, timeout_s: float, *, staying: Collection[str] = ()) -> list[str]:
        self._instances.wait(lambda: self._managed.keys() <= set(staying), timeout_s)
        # A worker without a record is not managed, but it still runs.
        left = {*self._managed, *self._instances.workers.orphans(self._managed)}
        return sorted(left.difference(staying))

    # --- status ---------------------------------------------------------------------------------

    def _report_status(self, managed: ManagedInstance, now: float) -> None:
        if managed.managed_as is ManagedAs.GONE:
            managed.reported = None
            return
        status = self._status_of(managed)
        last = managed.reported
        if last == (managed.managed_as, status):
            return
        is_same = last and (last[0], last[1].state) == (managed.managed_as, status.state)
        if is_same and now - managed.reported_at < SAME_STATE_PERIOD_S:
            self._instances.touched.add(managed.name)  # report it in a later round
            return
        managed.reported = (managed.managed_as, status)
        managed.reported_at = now
        self._on_status(managed.name, status)

    @property
    def restarts(self) -> int:
        """How often a worker was started again."""
        return self._instances.restarts

    @property
    def crashes(self) -> int:
        """How often a worker ended unasked, or hung."""
        return self._instances.crashes

    def status(self, instance: str) -> InstanceStatus:
        managed = self._managed.get(instance)
        return UNSEEN if managed is None else self._status_of(managed)

    def _status_of(self, managed: ManagedInstance) -> InstanceStatus:
        status = managed.status()
        if status.state is not InstanceState.RUNNING:
            return status
        desired = managed.desired
        memory = managed.memory
        held, why_held = held_change(managed, self._instances.records.release(managed.app))
        remarks = (
            status.reason,
            why_held,
            "it uses more than max_memory" if is_too_large(desired, memory) else "",
            why_limit_too_low(desired, memory),
        )
        change = max(status.change or held, held, key=list(ChangeState).index)
        return replace(status, reason="; ".join(filter(None, remarks)), change=change)

    def progress(self, instance: str) -> WorkerProgress:
        managed = self._managed.get(instance)
        if managed is None or instance in self._instances.outdated:
            return WorkerProgress(instance=instance)
        is_up = not managed.is_understood or self._brokers.view_of(managed.broker).up is not False
        now = self._clock.monotonic()
        wall = self._clock.wall()
        return progress_of(managed, is_broker_up=is_up, now=now, wall=wall)

    def trouble(self, instance: str) -> str:
        if (managed := self._managed.get(instance)) is None:
            return ""
        if managed.desired.runs and (why := self._instances.why_misplaced(managed.record)):
            return f"it gets no tasks here. {why.removesuffix('.')}"
        if managed.obstacle:
            return f"it is not restarted, because {NO_SUCCESSOR}: {managed.obstacle}"
        desired = managed.desired
        memory = managed.memory
        now = self._clock.monotonic()
        return trouble_of(desired, memory, self._policy, now) or why_limit_too_low(desired, memory)

    def memory_growth(self, instance: str) -> str:
        """Return how the memory of a worker grows, in words; empty unless it grows steadily."""
        managed = self._managed.get(instance)
        sample = managed.memory_sample if managed else None
        if managed is None or sample is None or not (growth := steady_growth(sample.floors)):
            return ""
        return "; ".join(filter(None, (growth, managed.memory.use.keeper)))

    def vitals(self) -> list[InstanceVitals]:
        return [each.vitals() for each in self._of(ManagedAs.OURS)]

    def consuming(self) -> list[ManagedInstance]:
        """Return the instances whose workers answer, and have no command in progress."""
        ours = self._of(ManagedAs.OURS) if self._instances.is_unfenced() else ()
        return [each for each in ours if each.is_consuming]

    def uptimes(self, instances: Collection[str]) -> Mapping[str, float]:
        uptimes = {name: self._managed[name].uptime_s for name in self._managed.keys() & instances}
        return {name: uptime_s for name, uptime_s in uptimes.items() if uptime_s is not None}

    def task_holders(self, instances: Collection[str]) -> Mapping[str, TaskHolders]:
        holders_by_instance = {
            name: task_holders(self._managed[name]) for name in self._managed.keys() & instances
        }
        return {
            name: holders for name, holders in holders_by_instance.items() if holders is not None
        }

    def earlier_workers(self) -> list[EarlierWorker]:
        now = self._clock.monotonic()
        wall = self._clock.wall()
        return [each for one in self._managed.values() for each in earlier_workers(one, now, wall)]

    def standby(self) -> list[str]:
        """Return the instances of other branches whose workers are kept here, sorted."""
        return sorted(each.name for each in self._of(ManagedAs.STANDBY, ManagedAs.HELD))

    def running(self) -> list[str]:
        """Return the instances of which a worker runs or is being started here, sorted."""
        return sorted(
            each.name
            for each in self._managed.values()
            if each.memory.process is not None
            or each.memory.leaving
            or each.memory.state is InstanceState.STARTING
            or each.is_busy
        )

    def soft_shutdown_s(self) -> float:
        """Return the longest time for which a worker of this branch may go on after QUIT."""
        return max((each.desired.soft_shutdown_s for each in self._managed.values()), default=0.0)

    def _of(self, *managed_as: ManagedAs) -> Iterable[ManagedInstance]:
        return (each for each in self._managed.values() if each.managed_as in managed_as)
