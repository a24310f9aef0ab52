"""Builds a branch and starts its parts in order. This module is the table of contents.

======================  ===========================================================
module                  what it builds
======================  ===========================================================
``base``                the directory, the records and the journal
``watching_half``       the parts that observe and steer, from the next three modules
``broker_access``       the adapters of brokers
``service_parts``       the parts that the use cases work with
``loops``              the work that a branch does without a request
``late_binding``        the places where two parts need each other, with the reasons
``lone_watch``          the decision whether the hosting half is needed
``hosting_start``       the start of that half in a watch that runs
``hosting.half``        the cluster, the supervisor and their use cases
======================  ===========================================================

Everything that can fail is checked before anything runs, and the branch answers no request before
it can carry it out. It binds its address first, so that clients wait for a starting branch instead
of being refused, and it begins to serve last.
"""

from __future__ import annotations

import logging
import socket
import ssl
from collections.abc import Callable
from functools import partial
from importlib import import_module
from typing import TYPE_CHECKING

from cyme.api.app import Extension, create_app
from cyme.api.http.prefix import under_prefix
from cyme.api.http.server import HttpServer
from cyme.api.service.service import Service
from cyme.api.streaming.broadcaster import Broadcaster
from cyme.base.greenlets.hub_lag import HubLag
from cyme.base.greenlets.periodic_task import PeriodicTask, aligned
from cyme.branch.banner import BranchFacts, facts_of
from cyme.branch.base import Base, open_base
from cyme.branch.binding import host_names, is_loopback, on_network
from cyme.branch.default_broker import why_silent
from cyme.branch.history.search import History
from cyme.branch.hosting_binding import LateMembers
from cyme.branch.hosting_start import HostingStart, load_hosting
from cyme.branch.http_access import access_policy, check_access, with_app_tokens
from cyme.branch.lone_watch import (
    DORMANT_PERIOD_S,
    has_neighbour,
    past_needs_hosting,
    settings_need_hosting,
)
from cyme.branch.loops import start_loops
from cyme.branch.settings import Loaded, Settings
from cyme.branch.shutdown_stack import PART_STOP_TIMEOUT_S, ShutdownStack
from cyme.branch.single_branch import SingleBranch, own_info
from cyme.branch.watched import check_watchable
from cyme.branch.watching_half import WatchingHalf, build_watching_half
from cyme.brokers.monitors import Brokers
from cyme.brokers.tasks.kept_application import KeptApplication
from cyme.errors import CymeError, StartupError
from cyme.models.records import Broker
from cyme.store.interfaces import OutsideStore
from cyme.values import replace
from cyme.watching.tokens import use_cases as tokens
from cyme.watching.vitals.measures import BranchMeasures, DatabaseMeasures

if TYPE_CHECKING:
    from cyme.branch.hosting.half import HostingHalf

logger = logging.getLogger(__name__)

#: Applies a fleet file. It is passed in, so that other branches do not load the client.
Apply = Callable[[Service, ShutdownStack], None]


def start_branch(
    loaded: Loaded,
    listening: socket.socket | None,
    tls: ssl.SSLContext | None,
    lifetimes: ShutdownStack,
    on_halt: Callable[[StartupError], None],
    apply: Apply | None,
    secret: bytes | None,
    kept: KeptApplication | None,
    history: History | None = None,
    outside_store: OutsideStore | None = None,
) -> BranchFacts:
    """Start all parts of a branch in order, and return the facts for its banner.

    Raises ``StartupError`` if it cannot start, and ``StopAsked`` if it was asked to stop meanwhile.

    Args:
        listening: The HTTP socket, or None.
        on_halt: Ends the branch with an error, as when another branch has its id.
        apply: Applies the fleet file, if the settings name one.
        secret: Signs the alerts.
        kept: The application that stays loaded for Flower's API, if any.
        history: The directory that a watch has found, unless the user has named one.
        outside_store: The database of ``--store``, if any.
    """
    if settings_need_hosting(loaded.settings):
        loaded = load_hosting().prepare(loaded)
    settings = loaded.settings
    check_access(loaded)
    _check_watched(settings)

    base = replace(open_base(loaded, lifetimes, kept, history), outside_store=outside_store)
    lag = HubLag()
    info = own_info(base, on_network(listening))
    members = LateMembers(SingleBranch(info, settings.cluster, base.records, lambda: lag.lag_s))
    late = HostingStart(base, lambda half: _start_late(half, watching, on_halt))
    watching = build_watching_half(base, info, members, secret, late.require)
    service = watching.service

    hosting = None
    if settings_need_hosting(settings) or past_needs_hosting(base) or has_neighbour(base):
        hosting = load_hosting()(watching, on_halt)
        hosting.start()
    why_broker_is_silent = _check_broker(base, watching.broker_parts.brokers)
    if hosting is not None:
        hosting.wait_joined()

    _start_sharing_tokens(base, service)
    # The first choice of the event leaders needs the brokers that applications name.
    lifetimes.step("", service.applications.learn_briefly)
    start_loops(base, service, watching.namespaces, watching.loops, watching.places.after_workers)
    lifetimes.at_end(watching.places.loops.stop)
    if hosting is not None:
        hosting.start_loops()
    else:
        lifetimes.run(lag)
        lifetimes.run(late)

    if apply is not None:
        lifetimes.step("applying the fleet file", partial(apply, service, lifetimes))
    lifetimes.run(watching.loops.scheduler)  # only now, as the file may have removed a schedule
    if listening is not None:
        _serve(watching, hosting, listening, tls)
    lifetimes.at_end(watching.places.leaving.stop)

    warnings = [base.default.warning, why_broker_is_silent]
    cluster = f"{settings.cluster}, no other branch yet"
    if hosting is not None:
        hosting.plan_leaving()
        warnings.append(hosting.cluster.address_warning())
        cluster = hosting.cluster.described()
    return facts_of(loaded, base, cluster, on_network(listening), [*filter(None, warnings)])


def _start_late(
    half: type[HostingHalf], watching: WatchingHalf, on_halt: Callable[[StartupError], None]
) -> None:
    """Start the hosting half of a watch that runs."""
    base = watching.base
    # The cluster would otherwise take the time as a lone watch for a time in which it was off.
    base.memory.keep_running(base.clock.wall())
    hosting = half(watching, on_halt)
    try:
        hosting.start()
        hosting.wait_joined()
        hosting.start_loops()
    except CymeError as exc:  # some parts run, and only a stop ends them
        on_halt(exc if isinstance(exc, StartupError) else StartupError(exc.detail))
        raise
    hosting.plan_leaving()
    logger.info("the watch can now run instances, and work with other branches")


def _check_watched(settings: Settings) -> None:
    if settings.watch and settings.broker:
        check_watchable(Broker(settings.broker))


def _check_broker(base: Base, brokers: Brokers) -> str:
    """Return why the default broker does not answer; empty if it does, or is not checked."""
    if base.settings.watches_application:
        return ""  # its broker may need the application's options
    ask = partial(why_silent, brokers, base.default.broker, base.clock)
    return base.lifetimes.step("checking the broker", ask)


def _start_sharing_tokens(base: Base, service: Service) -> None:
    shared = service.parts.cluster_tokens

    def share() -> None:
        if service.has_hosting:
            shared.note_parted(service.hosting.partitions.parted())
        service.cluster_tokens.step()

    base.lifetimes.at_end(shared.keep_outlived)
    # Before the first request, because the branch's own file may have copies of revoked tokens.
    base.lifetimes.step("", share)
    sharing = PeriodicTask(share, period_s=tokens.TOKEN_SHARING_PERIOD_S, what="sharing tokens")
    base.lifetimes.run(base.dormancy.add(sharing, DORMANT_PERIOD_S))

    def share_changes() -> None:
        if shared.has_unshared_changes():
            sharing.wake()

    def look_s() -> float | None:
        return aligned(tokens.TOKEN_SHARING_PERIOD_S) if base.dormancy.lasts else None

    # A revocation does not wait for the longer period.
    base.lifetimes.run(PeriodicTask(share_changes, period_s=look_s, what="checking the tokens"))


def _serve(
    watching: WatchingHalf,
    hosting: HostingHalf | None,
    listening: socket.socket,
    tls: ssl.SSLContext | None,
) -> None:
    base = watching.base
    service = watching.service
    settings = base.settings
    host, port = listening.getsockname()[:2] if on_network(listening) else ("localhost", 0)
    streams = Broadcaster(service)
    base.lifetimes.at_end(partial(streams.stop, PART_STOP_TIMEOUT_S))
    stored = partial(service.cluster_tokens.authenticate, base.tokens.authenticate)
    app = create_app(
        service,
        authenticate=with_app_tokens(settings, stored),
        open_access=is_loopback(listening) and not settings.require_token,
        policy=access_policy(settings),
        allowed_hosts=host_names(settings),
        streams=streams,
        measures=partial(_measures, watching),
        extension=_flower(settings, service) if settings.flower else None,
        is_second_watch=base.loaded.is_second_watch,
    )
    if settings.serves_tls:
        assert hosting is not None, "TLS needs that half"
        tls = hosting.with_certificate(tls, host)
    served = under_prefix(app, settings.url_prefix)
    server = HttpServer(served, (host, port), tls=tls, listening=listening)
    base.lifetimes.run(server, "serving HTTP", end_title="answering the last requests")


def _flower(settings: Settings, service: Service) -> Extension:
    """Build Flower's routes. Other branches do not load their modules."""
    site = import_module("cyme.api.flower.site").FlowerSite(
        service,
        is_api_open=settings.flower_open_api,
        is_read_only=settings.read_only,
        buckets_s=settings.flower_buckets_s,
        purge_s=settings.flower_purge_s,
    )
    service.telemetry.follow(site.counters.note)
    extension: Extension = site
    return extension


def _measures(watching: WatchingHalf) -> BranchMeasures:
    database = watching.base.database
    measures = BranchMeasures(
        brokers=watching.broker_parts.brokers.measures(),
        database=DatabaseMeasures(
            is_well=database.healthy(),
            waiting=database.waiting,
            writes=database.works,
            commits=database.groups,
            busy_s=database.busy_s,
        ),
        schedules=watching.loops.runs.measures(),
        leases=len(watching.loops.scheduler.held()),
    )
    return watching.reports.with_measures(measures)
