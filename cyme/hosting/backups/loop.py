"""Keeps a restored branch from using a broker until it has looked for the earlier cluster there.

The branch does this, and not the command, because only the branch can load an application that
names its own broker, and can wait for a broker that is down. Laws:

* A broker is *cleared* when it has answered, and no broker shows that the earlier cluster runs.
* After an outage or such evidence, a broker must show nothing for a while, because workers may be
  reconnecting or restarting.
* The check lasts as long as its file exists, also over restarts.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator, Set
from contextlib import closing, suppress
from functools import partial
from pathlib import Path
from typing import Final
from uuid import uuid4

import gevent
from msgspec import structs

from cyme.base.clock import Clock
from cyme.base.greenlets.gather import for_all
from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.base.greenlets.threads import in_thread
from cyme.brokers.keys import broker_key
from cyme.brokers.schedules.interfaces import Lease, LeaseRequest
from cyme.brokers.surveys import WorkerSurveys
from cyme.controller.application.interfaces import Machine
from cyme.controller.application.known import KnownApplications
from cyme.controller.application.released import running_app, wanted_spec
from cyme.controller.application.specs import broker_of
from cyme.errors import AWAIT_LOAD, BrokerRefused, NotSupported
from cyme.hosting.backups.check_file import CheckState, read_state, write_state
from cyme.hosting.backups.rules import evidence_in, rivals
from cyme.models.moments import app_key
from cyme.models.names import direct_queue
from cyme.models.records import App, Broker, Instance
from cyme.peers.peers import Peers
from cyme.store.records import RecordStore

logger = logging.getLogger(__name__)

#: The pause between two rounds, and that while a broker is down or shows evidence, in seconds.
RESTORE_CHECK_PERIOD_S: Final = 1.0
RESTORE_WAIT_PERIOD_S: Final = 5.0

#: Workers have this many seconds for each of two questions.
RIVAL_ANSWER_S: Final = 3.0
#: A dead branch's lease ends within this many seconds. Another cluster shares its lease sooner.
LEASE_WAIT_S: Final = 15.0
LEASE_POLL_S: Final = 0.5
#: A round waits this many seconds for applications to load, and for the brokers.
LOAD_WAIT_S: Final = 5.0
LOOK_TIMEOUT_S: Final = 60.0

#: An instance with its app, or an app alone.
_User = tuple[Instance | None, App]


class RestoreCheck(PeriodicTask):
    """Clears the brokers of a restored branch. On any other branch, all are clear.

    Attributes:
        connected_branches: Returns the branches at a broker; None if it does not show them.
        quiet_s: For how long a broker must show nothing after an outage or evidence.
    """

    def __init__(
        self,
        *,
        path: Path,
        records: RecordStore,
        applications: KnownApplications,
        machine: Machine,
        peers: Peers,
        surveys: WorkerSurveys,
        lease_of: Callable[[Broker], Lease],
        connected_branches: Callable[[Broker], Set[str] | None],
        clock: Clock,
        default_broker: Broker,
        quiet_s: float,
    ) -> None:
        self.path = path
        self.records = records
        self.applications = applications
        self.machine = machine
        self.peers = peers
        self.surveys = surveys
        self.lease_of = lease_of
        self.connected_branches = connected_branches
        self.clock = clock
        self.default_broker = default_broker
        self.quiet_s = quiet_s
        super().__init__(
            self.check, period_s=self._pause_s, what="looking for the earlier cluster", is_due=True
        )
        self._state: CheckState | None = None
        self._asked: set[Broker] = set()
        self._cleared: set[Broker] = set()
        self._doubted_until: dict[Broker, float] = {}
        self._evidence: dict[Broker, str] = {}

    def load(self) -> None:
        self._state = read_state(self.path)

    def why_wait(self, broker: Broker) -> str:
        """Return at once why no worker and no schedule may use a broker yet, or nothing."""
        if self._state is None or broker in self._cleared:
            return ""
        self._asked.add(broker)
        if evidence := self._state.evidence:
            return (
                f"the cluster from before the restore seems to run: {evidence}; "
                "'cyme-branch restore FILE --force' ends this check"
            )
        if broker in self._doubted_until:
            return f"after a restore, its broker must first answer for {self.quiet_s:g} s"
        return "after a restore, the branch first looks for the earlier cluster at the broker"

    def allows_schedules(self, app: str) -> bool:
        if self._state is None:
            return True
        broker = self._broker_of(None, self.records.app(app))
        return not self.why_wait(broker)

    def _pause_s(self) -> float | None:
        if self._state is None:
            return None
        return RESTORE_WAIT_PERIOD_S if self._doubted_until else RESTORE_CHECK_PERIOD_S

    # --- a round --------------------------------------------------------------------------------

    def check(self) -> None:
        if self._state is None or not self.path.exists():
            self._state = None
            return
        for_all(self._unknown(), self._load, timeout_s=LOAD_WAIT_S)
        is_all_known = not self._unknown()
        in_use = {self._broker_of(*each) for each in self._users() if self._is_known(*each)}
        due = (in_use | self._asked) - self._cleared
        self._asked = set()
        obstacle = self._look_at(due)
        if is_all_known and due <= self._cleared:
            self.path.unlink(missing_ok=True)
            self._state = None
            return
        evidence = min(self._evidence.values(), default="")
        state = structs.replace(self._state, evidence=evidence, obstacle=obstacle)
        if state != self._state and self.path.exists():
            if evidence:
                logger.warning("nothing starts, as the earlier cluster seems to run: %s", evidence)
            self._state = state
            in_thread(partial(write_state, self.path, state))

    def _look_at(self, brokers: Set[Broker]) -> str:
        """Clear those brokers that may be used. Return why one could not be asked, or nothing."""
        found = for_all(brokers, self._evidence_at, timeout_s=LOOK_TIMEOUT_S)
        errors = {at: it for at, it in found.errors.items() if not it.suggests(AWAIT_LOAD)}
        evidence = {at: f"at {at.masked_url}, {text}" for at, text in found.items() if text}
        now = self.clock.monotonic()
        self._doubted_until = {
            **{at: it for at, it in self._doubted_until.items() if at in brokers and it > now},
            **dict.fromkeys([*errors, *evidence], now + self.quiet_s),
        }
        evidence = self._evidence | evidence
        self._evidence = {at: text for at, text in evidence.items() if at in self._doubted_until}
        if not self._evidence:
            self._cleared |= found.keys() - self._doubted_until.keys()
        return min((each.detail for each in errors.values()), default="")

    # --- the users of brokers -------------------------------------------------------------------

    def _users(self) -> Iterator[_User]:
        """Yield all that would start a worker or send runs."""
        for app in self.records.apps():
            for instance in self.records.instances_of(app.name):
                yield instance, running_app(self.records, instance) or app
            if self.records.has_schedules(app.name):
                yield None, app

    def _is_known(self, instance: Instance | None, app: App) -> bool:
        spec = wanted_spec(self.records, instance, app)
        return spec.application_name is None or self.applications(instance, app) is not None

    def _unknown(self) -> list[_User]:
        return [each for each in self._users() if not self._is_known(*each)]

    def _load(self, user: _User) -> None:
        """Load an application, which may name a broker. A takeover would do so only later."""
        applications = self.applications
        spec = wanted_spec(self.records, *user)
        source = applications.source(spec)
        is_futile = applications.builds.is_pending(source) or applications.has_failed(source)
        if not is_futile and not self.machine.lacks(spec.python, spec.workdir):
            applications.load_for(spec)

    def _broker_of(self, instance: Instance | None, app: App | None) -> Broker:
        return broker_of(instance, app, self.default_broker, self.applications)

    # --- one broker -----------------------------------------------------------------------------

    def _evidence_at(self, broker: Broker) -> str:
        if not broker.kind.has_remote_control:
            return ""
        key = broker_key(broker)
        users = [each for each in self._users() if broker_key(self._broker_of(*each)) == key]
        return self._of_workers(broker, users) or self._of_lease(broker, users)

    def _of_workers(self, broker: Broker, users: list[_User]) -> str:
        nodes = sorted(self.surveys.nodes(broker, wait_s=RIVAL_ANSWER_S))
        if not nodes:
            return ""
        profiles = self.surveys.profiles(broker, nodes, timeout_s=RIVAL_ANSWER_S)
        found = rivals(
            {node: each.queues for node, each in profiles.items()},
            {queue for each in users for queue in self._queues_of(*each)},
            {self.peers.here, *self.peers.others()},
        )
        earlier = self._state.branches if self._state else ()
        return evidence_in(found, self.connected_branches(broker), earlier) if found else ""

    def _queues_of(self, instance: Instance | None, app: App) -> list[str]:
        application = self.applications(instance, app)
        usual = application.consumed if application else ()
        if instance is None:
            return [*usual, *(each.name for each in self.records.queues_of(app.name))]
        return [direct_queue(instance.name), *(instance.queues or usual)]

    def _of_lease(self, broker: Broker, users: list[_User]) -> str:
        """Ask for the lease, and send nothing. Only a holder with the same apps never shares it."""
        keys = frozenset(app_key(app) for instance, app in users if instance is None)
        if not keys or self.peers.others():  # a branch that has joined this one may hold it
            return ""
        request = LeaseRequest(uuid4().hex, keys)
        deadline = self.clock.monotonic() + LEASE_WAIT_S
        with suppress(BrokerRefused, NotSupported), closing(self.lease_of(broker)) as lease:
            while lease.take(request) is None:
                if self.clock.monotonic() > deadline:
                    return "another branch sends the schedules"
                gevent.sleep(LEASE_POLL_S)
        return ""
