"""Builds the watching half of a branch: each part after those that it uses."""

from __future__ import annotations

import sys
from collections.abc import Callable
from functools import partial

from msgspec import Struct

from cyme.api.service.service import Service
from cyme.branch.base import Base
from cyme.branch.broker_access import BrokerParts, start_brokers
from cyme.branch.directory import (
    APPLICATIONS_DIR,
)
from cyme.branch.hosting_binding import LateMembers, LateOwnWorkers, LateReports
from cyme.branch.late_binding import LateAlerts, LateSerializers
from cyme.branch.lone_watch import DORMANT_PERIOD_S
from cyme.branch.loops import Loops, make_loops
from cyme.branch.service_parts import open_feature_files, service_parts
from cyme.branch.shutdown_stack import PART_STOP_TIMEOUT_S, ShutdownStack
from cyme.brokers.connection.connections import take_refused_logins
from cyme.brokers.queues.namespaces import identify_namespaces
from cyme.controller.application.known import KnownApplications
from cyme.controller.application.last_good_file import LastGoodFile
from cyme.controller.application.loader import ApplicationLoader
from cyme.controller.application.logins import LoginMonitor
from cyme.controller.leaders.namespaces import Namespaces
from cyme.models.branches import BranchInfo
from cyme.peers.peers import Peers
from cyme.watching.schedules.unsent import UnsentRuns


class Places(Struct, frozen=True, kw_only=True):
    """The places of the hosting half in the order of the stop. The last one stops first."""

    cluster: ShutdownStack
    #: For parts of the watching half that start after the workers, but stop after them too.
    after_workers: ShutdownStack
    workers: ShutdownStack
    loops: ShutdownStack
    leaving: ShutdownStack


class WatchingHalf(Struct, frozen=True, kw_only=True):
    """The parts that the later steps of the start and the hosting half need."""

    base: Base
    info: BranchInfo
    peers: Peers
    applications: KnownApplications
    namespaces: Namespaces
    broker_parts: BrokerParts
    service: Service
    loops: Loops
    alert_secret: bytes | None
    members: LateMembers
    own_workers: LateOwnWorkers
    reports: LateReports
    places: Places


def build_watching_half(
    base: Base,
    info: BranchInfo,
    members: LateMembers,
    alert_secret: bytes | None,
    start_hosting: Callable[[], None],
) -> WatchingHalf:
    """Build the parts, and start those that workers need. None of them asks another branch yet."""
    lifetimes = base.lifetimes
    serializers = LateSerializers()
    open_alerts = LateAlerts()
    own_workers = LateOwnWorkers()
    reports = LateReports()
    peers = Peers(members, base.branch_id)

    cluster = lifetimes.reserve()
    applications = _start_applications(base)
    namespaces = _namespaces(base, applications)
    broker_parts = start_brokers(base, members, peers, applications, serializers)
    if base.kept_application is not None:
        broker_parts.gateway.use(base.kept_application)
    cancelled = open_feature_files(base)
    after_workers = ShutdownStack(lambda: False)
    lifetimes.at_end(after_workers.stop)
    lifetimes.at_end(partial(broker_parts.brokers.stop, PART_STOP_TIMEOUT_S))
    workers = lifetimes.reserve()

    # The scheduler notes refused runs here, and the use cases clear those that a user has sent.
    unsent_runs = UnsentRuns(base.journal, base.clock)
    parts = service_parts(
        base,
        members=members,
        peers=peers,
        applications=applications,
        namespace_of=namespaces.namespace_of,
        broker_parts=broker_parts,
        cancelled=cancelled,
        own_workers=own_workers,
        unsent_runs=unsent_runs,
        open_alerts=open_alerts,
        alert_secret=alert_secret,
    )
    service = Service(parts, start_hosting)
    serializers.bind(service.own_serializers)
    lifetimes.at_end(partial(service.stop, PART_STOP_TIMEOUT_S))

    loops = make_loops(
        base,
        service,
        broker_parts=broker_parts,
        supervisor=own_workers,
        unsent_runs=unsent_runs,
        hosting=reports,
    )
    open_alerts.bind(loops.alerts)
    places = Places(
        cluster=cluster,
        after_workers=after_workers,
        workers=workers,
        loops=ShutdownStack(lambda: False),
        leaving=ShutdownStack(lambda: False),
    )
    return WatchingHalf(
        base=base,
        info=info,
        peers=peers,
        applications=applications,
        namespaces=namespaces,
        broker_parts=broker_parts,
        service=service,
        loops=loops,
        alert_secret=alert_secret,
        members=members,
        own_workers=own_workers,
        reports=reports,
        places=places,
    )


def _start_applications(base: Base) -> KnownApplications:
    """Start the parts that load the Celery applications of apps."""
    directory = base.directory / APPLICATIONS_DIR
    loader = ApplicationLoader(directory, base.interpreter)
    base.lifetimes.at_end(partial(loader.stop, PART_STOP_TIMEOUT_S))
    file = LastGoodFile(directory / "last-good.json")
    applications = KnownApplications(loader, sys.executable, base.clock, base.records, file)
    applications.follow_records()
    logins = LoginMonitor(applications, take_refused_logins, base.clock)
    base.lifetimes.run(base.dormancy.add(logins, DORMANT_PERIOD_S))
    return applications


def _namespaces(base: Base, applications: KnownApplications) -> Namespaces:
    """Return the namespaces. Until they start with the loops, each key is its own namespace."""
    return Namespaces(
        identify=partial(identify_namespaces, base.branch_id),
        records=base.records,
        find_application=applications,
        clock=base.clock,
        default_broker=base.default.broker,
    )
