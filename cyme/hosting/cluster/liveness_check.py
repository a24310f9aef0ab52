"""Checks whether this branch may take over an instance whose owner is gone.

The check asks through the broker. A worker that answers is alive, whatever happened to its branch,
and is not taken over. A silent worker counts as gone only if the broker has been up for long enough
that the worker could have reconnected.
"""

from __future__ import annotations

from collections.abc import Callable

import gevent
from gevent.lock import Semaphore
from msgspec import Struct, field

from cyme.brokers.interfaces import Control
from cyme.brokers.monitors import Brokers
from cyme.controller.application.interfaces import Machine
from cyme.controller.application.known import LoadedApplications, SpecInUse
from cyme.controller.application.released import wanted_spec
from cyme.controller.application.sources import source_of
from cyme.controller.application.specs import WorkerDefaults, broker_of, explicit_spec
from cyme.errors import BrokerUnavailable, DeadlineExceeded, Overloaded, WorkerStartFailed
from cyme.hosting.cluster.protocol.ownership_policy import Availability
from cyme.hosting.supervisor.rules.state import Timeouts
from cyme.models.application import FindApplication
from cyme.models.names import node_name
from cyme.models.records import BranchId, Broker, Instance, WorkerSpec
from cyme.store.records import RecordStore
from cyme.values import replace

#: A worker is polled up to this many times, each with this timeout in seconds.
POLLS = 2
POLL_TIMEOUT_S = 2.0

#: A safety limit on the wait for a turn to poll, in seconds. It should never be reached.
TURN_TIMEOUT_S = 60.0


class _Polls(Struct, eq=False):
    """The checks that share the polls of one broker. A poll costs the same for one worker or many.

    Attributes:
        waiting: The workers that have not been polled yet.
        answers: Whether each polled worker answered, kept until its check gets the lock.
    """

    lock: Semaphore = field(default_factory=Semaphore)
    waiting: set[str] = field(default_factory=set)
    answers: dict[str, bool] = field(default_factory=dict)


class LivenessCheck:
    """Finds out whether this branch may run an instance of a branch that is gone.

    Many greenlets may call ``examine`` at once. Checks on the same broker share their polls.
    """

    def __init__(
        self,
        *,
        brokers: Brokers,
        records: RecordStore,
        find_application: FindApplication,
        machine: Machine,
        defaults: WorkerDefaults,
        default_broker: Broker,
        is_on_this_machine: Callable[[BranchId], bool],
        applications: LoadedApplications | None = None,
        spec_in_use: SpecInUse = explicit_spec,
        wait_after_revived_s: float = Timeouts().wait_after_broker_revived_s,
    ) -> None:
        self._brokers = brokers
        self._records = records
        self._find_application = find_application
        self._machine = machine
        self._defaults = defaults
        self._default_broker = default_broker
        self._is_on_this_machine = is_on_this_machine
        self._applications = applications
        self._spec_in_use = spec_in_use
        self._wait_after_revived_s = wait_after_revived_s
        self._polls: dict[Broker, _Polls] = {}

    def examine(self, instance: Instance) -> tuple[Availability, str]:
        """Return whether this branch may run an instance, and why not, or what remains in doubt.

        This takes about ``POLLS * POLL_TIMEOUT_S`` if the worker is silent, and longer if the
        broker is busy.
        """
        app = self._records.app(instance.app)
        if app is None:
            return Availability.UNFIT, f"this branch does not know its app {instance.app!r}"
        desired_spec = wanted_spec(self._records, instance, app)
        if why := self._why_unfit(desired_spec):
            last_good = self._spec_in_use(instance, app)
            if last_good == desired_spec or self._why_unfit(last_good):
                return Availability.UNFIT, why
        in_use = replace(instance, spec=self._spec_in_use(instance, app))
        broker = broker_of(in_use, None, self._default_broker, self._find_application)
        if broker.is_embedded and not self._is_on_this_machine(instance.owner):
            return Availability.UNFIT, f"its tasks are in the embedded broker of {instance.owner!r}"
        try:
            control = self._brokers.control(broker)
        except Overloaded as exc:
            return Availability.UNFIT, exc.detail
        return self._ask_witness(broker, control, node_name(instance.name, instance.owner))

    def _why_unfit(self, spec: WorkerSpec) -> str:
        """Return why a worker with a spec cannot start on this machine; empty if it can."""
        if lacking := self._machine.lacks(spec.python or self._defaults.python, spec.workdir):
            return lacking
        source = source_of(spec, self._defaults.python)
        if self._applications is not None and source is not None:
            try:
                self._applications.load(source)
            except WorkerStartFailed as exc:
                return exc.detail
        return ""

    def _ask_witness(self, broker: Broker, control: Control, node: str) -> tuple[Availability, str]:
        try:
            is_there = self._answers(broker, control, node)
        except (BrokerUnavailable, DeadlineExceeded, Overloaded) as exc:
            return Availability.BROKER_AWAY, exc.detail
        if is_there:
            return Availability.ALIVE, f"its worker {node} answers on {broker.masked_url}"
        back_s = self._brokers.back_s(broker)
        if back_s is not None and back_s < self._wait_after_revived_s:
            return (
                Availability.BROKER_AWAY,
                (
                    f"the broker {broker.masked_url} came back {back_s:.0f} s ago, and its workers "
                    f"have {self._wait_after_revived_s:.0f} s to reconnect"
                ),
            )
        return (
            Availability.FREE,
            "" if broker.kind.has_remote_control else "its worker cannot be asked",
        )

    def _answers(self, broker: Broker, control: Control, node: str) -> bool:
        """Return whether a worker answers. The holder of the lock polls for all waiting checks."""
        polls = self._polls.setdefault(broker, _Polls())
        polls.waiting.add(node)
        try:
            gevent.sleep(0)  # let concurrent checks join this poll
            if not polls.lock.acquire(timeout=TURN_TIMEOUT_S):
                raise DeadlineExceeded("The broker was too busy to answer in time.")
            try:
                if node not in polls.answers:
                    asked = frozenset({node, *polls.waiting})
                    answering = _answering(control, asked)
                    polls.answers |= {each: each in answering for each in asked}
                    polls.waiting -= asked
                return polls.answers[node]
            finally:
                polls.lock.release()
        finally:
            polls.waiting.discard(node)
            polls.answers.pop(node, None)  # the next check must poll again
            if not polls.waiting and not polls.answers:
                self._polls.pop(broker, None)


def _answering(control: Control, nodes: frozenset[str]) -> frozenset[str]:
    """Return which of the nodes answer; the silent ones are asked again."""
    silent = nodes
    for _ in range(POLLS):
        reports = control.poll(sorted(silent), with_limits=False, timeout_s=POLL_TIMEOUT_S)
        silent -= reports.keys()
        if not silent:
            break
    return nodes - silent
