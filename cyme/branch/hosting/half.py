"""Builds and starts the hosting half of a branch, on top of its watching half.

=================  ==============================================================
module             what it builds
=================  ==============================================================
``cluster_setup``  the links to other branches
``supervision``    the supervisor of workers
``loops``         the work that this half does without a request
=================  ==============================================================

The steps are the same at the start of a branch, and later in a watch (``hosting_start``).
"""

from __future__ import annotations

import logging
import ssl
import sys
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial

from cyme.api.service.hosting.parts import HostingParts
from cyme.api.service.hosting.service import HostingService
from cyme.api.service.service import Service
from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.base.text.words import listed
from cyme.branch.directory import (
    ADOPTIONS_FILE,
    WORKERS_DIR,
)
from cyme.branch.hosting.backup_contents import own_members
from cyme.branch.hosting.certificates import BranchCertificate, hosts_of
from cyme.branch.hosting.cluster_setup import ClusterSetup, check
from cyme.branch.hosting.loops import start_loops
from cyme.branch.hosting.membership.own_address import (
    NETWORK_TIMEOUT_S,
    note_own_address,
    with_current_address,
)
from cyme.branch.hosting.supervision import open_restore_check, start_supervisor
from cyme.branch.hosting.worker_lines import WorkerLines, secrets_in_records
from cyme.branch.hosting_binding import OwnWorkers
from cyme.branch.settings import Loaded
from cyme.branch.shutdown_stack import PART_STOP_TIMEOUT_S
from cyme.branch.watching_half import WatchingHalf
from cyme.brokers.queues.namespaces import identify_namespaces
from cyme.errors import StartupError, StorageUnavailable
from cyme.hosting.adoption.file import AdoptionFile
from cyme.hosting.adoption.foreign_workers import LocalForeignWorkers
from cyme.hosting.supervisor.celery_multi.logs import WorkerLogFiles
from cyme.hosting.supervisor.celery_multi.stacks import read_stacks
from cyme.hosting.supervisor.supervisor import Supervisor
from cyme.hosting.supervisor.turns import RestartTurns
from cyme.values import asdict, replace
from cyme.watching.diagnosis.rules.findings import Cause, Finding
from cyme.watching.diagnosis.rules.observations import observed
from cyme.watching.vitals.measures import BranchMeasures

logger = logging.getLogger(__name__)

#: The timeout for handing all instances over, in seconds. The rest stay with this branch.
DRAIN_TIMEOUT_S = 600.0

#: The period of the look for missing branches, and of sharing the cluster's address, in seconds.
MEMBERSHIP_PERIOD_S = 1.0


class HostingHalf:
    """Opens its files and sockets when it is built. If that fails, nothing else has changed.

    ``on_halt`` ends the branch with an error, as when another branch has its id.
    """

    def __init__(self, watching: WatchingHalf, on_halt: Callable[[StartupError], None]) -> None:
        base = watching.base
        note_own_address(base.loaded)
        self._watching = watching
        self._adoptions = AdoptionFile(base.directory / ADOPTIONS_FILE)
        self._adoptions.load()
        self._restore_check = open_restore_check(watching)
        self.cluster = ClusterSetup(base, watching.info, watching.peers, on_halt)
        self._supervisor: Supervisor  # set by start()

    @staticmethod
    def prepare(loaded: Loaded) -> Loaded:
        """Check the settings of the cluster, and return them with this machine's address."""
        loaded = with_current_address(loaded, wait_s=NETWORK_TIMEOUT_S)
        check(loaded.settings)
        return loaded

    def start(self) -> None:
        """Begin to join the cluster, start the supervisor, and attach the use cases."""
        watching = self._watching
        base = watching.base
        base.dormancy.end()
        self._start_cluster()
        self._start_worker_lines()  # it starts before the workers, so it stops after them
        turns = RestartTurns(watching.peers, base.clock)
        self._supervisor = start_supervisor(watching, self.cluster, turns, self._restore_check)
        logs = WorkerLogFiles(base.directory / WORKERS_DIR, base.interpreter.environment({}))
        watching.own_workers.bind(OwnWorkers(self._supervisor, logs, read_stacks))
        service = watching.service
        service.attach(HostingService(service.parts, self._parts(), service.areas))
        watching.reports.bind(self)
        self._answer_other_branches(turns)

    def wait_joined(self) -> None:
        """Wait for the other branches, and learn the cluster's identity from them."""
        self._watching.base.lifetimes.step("finding other branches", self.cluster.wait_joined)
        self._start_sharing_identity()

    def start_loops(self) -> None:
        """Start the loops, after those of the watching half."""
        start_loops(self._watching, self._restore_check)

    def plan_leaving(self) -> None:
        """Register the first steps of a stop. The last one that is registered runs first."""
        service = self._watching.service
        leaving = self._watching.places.leaving
        # The branch announces that it is leaving before its parts stop.
        leaving.at_end(partial(self.cluster.driver.leave, PART_STOP_TIMEOUT_S))
        # Once it has, the others cannot ask it for anything.
        leaving.at_end(service.applications.pass_on)
        if self._watching.base.settings.drain:
            leaving.at_end(partial(_drain, service), "handing the instances over to other branches")

    def with_certificate(self, tls: ssl.SSLContext | None, host: str) -> ssl.SSLContext:
        """Return a context that also shows the certificate from the cluster's authority."""
        hosts = hosts_of(self._watching.base.settings, host, self.cluster.links.calls_at)
        return BranchCertificate(partial(self.cluster.subject, hosts)).served_beside(tls)

    # --- reports to the watching half ------------------------------------------------------------

    def findings(self) -> Iterator[Finding]:
        hosting = self._watching.service.hosting
        if fault := self.cluster.driver.clock_fault():
            yield observed(Cause.CLOCK_DIFFERS, self._watching.base.branch_id, fault)
        yield from (observed(Cause.PARTITION, *it) for it in hosting.partitions.parted().items())
        yield from (observed(Cause.APP_NOT_LOADING, *it) for it in hosting.builder.failed_builds())

    def allows_schedules(self, app: str) -> bool:
        return self._restore_check.allows_schedules(app)

    def with_measures(self, measures: BranchMeasures) -> BranchMeasures:
        return replace(
            measures,
            restarts=self._supervisor.restarts,
            crashes=self._supervisor.crashes,
            reconciles=self._supervisor.reconciles,
            sockets=asdict(self.cluster.links.traffic),
            faults=self.cluster.driver.faults,
        )

    # --- the steps -------------------------------------------------------------------------------

    def _start_cluster(self) -> None:
        cluster = self.cluster
        lifetimes = self._watching.places.cluster
        self._watching.members.bind(cluster.members)
        lifetimes.step(
            "joining the cluster",
            cluster.start,
            end=cluster.driver.stop,
            end_title="leaving the cluster",
        )
        lifetimes.run(cluster.key_follower)
        lifetimes.run(cluster.time_keeper)
        what = "looking for branches"
        lifetimes.run(PeriodicTask(cluster.look_out, period_s=MEMBERSHIP_PERIOD_S, what=what))

    def _start_worker_lines(self) -> None:
        """Copy the logs of workers to standard output, if the settings ask for that."""
        base = self._watching.base
        if base.settings.log_workers:
            secrets_of = partial(secrets_in_records, base.records)
            lines = WorkerLines(base.directory / WORKERS_DIR, sys.stdout.fileno(), secrets_of)
            self._watching.places.cluster.run(lines)

    def _parts(self) -> HostingParts:
        base = self._watching.base
        cluster = self.cluster
        alert_secret = self._watching.alert_secret
        return HostingParts(
            interpreter=base.interpreter,
            foreign_workers=LocalForeignWorkers(),
            adoption_file=self._adoptions,
            identify_namespaces=partial(identify_namespaces, base.branch_id),
            backup_members=partial(own_members, base.loaded, base.directory, alert_secret),
            unheard=cluster.driver.unheard,
            credentials=cluster.credentials,
            secrets=cluster.keyring,
            cluster_address=cluster.address,
            endpoints=(cluster.links.calls_at, cluster.links.heartbeats_at),
        )

    def _answer_other_branches(self, turns: RestartTurns) -> None:
        """Name every object that has ``@remote`` methods, and begin to accept calls."""
        watching = self._watching
        peers = watching.peers
        peers.serve(watching.broker_parts.relay, watching.broker_parts.leases)
        peers.serve(turns)
        peers.serve(*watching.service.remote_targets())
        peers.serve(watching.loops.alerts.copies)
        self.cluster.driver.serve(peers.perform)

    def _start_sharing_identity(self) -> None:
        def share() -> None:
            self.cluster.address.share()
            with suppress(StorageUnavailable):  # the next round tries again
                self._watching.service.hosting.rotation.learn_chain()

        lifetimes = self._watching.places.workers
        # Before the first request, which may use the cluster's name or an earlier authority.
        if self._watching.base.settings.serves_tls:
            lifetimes.step("", share)
        what = "sharing the cluster's address"
        lifetimes.run(PeriodicTask(share, period_s=MEMBERSHIP_PERIOD_S, what=what))


def _drain(service: Service) -> None:
    """Hand all instances over to other branches, and log those that stay."""
    left = service.hosting.draining.drain_and_wait(DRAIN_TIMEOUT_S)
    if left:
        logger.warning(
            "%d instances could not be handed over and stay with this branch: %s",
            len(left),
            listed([f"{name} ({why})" for name, why in left.items()]),
        )
