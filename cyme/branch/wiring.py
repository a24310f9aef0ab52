"""Builds a branch and starts its parts in order. Only this module knows all the parts.

Everything that can fail is checked before anything runs, and the branch answers no request before
it can carry it out. It binds its address first, so that clients wait for a starting branch instead
of being refused, and it begins to serve last.
"""

from __future__ import annotations

import logging
import os
import socket
import ssl
import sys
from collections.abc import Callable, Iterator
from dataclasses import asdict, dataclass
from functools import partial

import psutil

from cyme.api.app import create_app
from cyme.api.streaming.broadcaster import Broadcaster
from cyme.branch.access import AnyInspections, AnyLimitReader, AnySurveys
from cyme.branch.alerting import alert_secret, of_disk, of_unsent, sender_of, thresholds_of
from cyme.branch.banner import BranchFacts, facts_of
from cyme.branch.base import Base, open_base
from cyme.branch.binding import host_names, is_loopback
from cyme.branch.broker_access import start_access
from cyme.branch.certificates import BranchCertificate, hosts_of
from cyme.branch.cluster_setup import ClusterSetup, check
from cyme.branch.default_broker import why_silent
from cyme.branch.directory import (
    ADOPTIONS_FILE,
    ALERT_TARGETS_FILE,
    CANCELLED_TASKS_FILE,
    CLUSTER_TOKENS_FILE,
    LIMITS_DIR,
    MUTES_FILE,
    TASKS_FILE,
    WORKERS_DIR,
)
from cyme.branch.shutdown_stack import PART_STOP_TIMEOUT_S, ShutdownStack
from cyme.branch.supervision import start_applications, start_supervisor
from cyme.branch.watched import check_watchable, watched_parameters
from cyme.branch.worker_lines import WorkerLines, secrets_in_records
from cyme.brokers.connection.serializers import Decode, Serialized
from cyme.brokers.interfaces import QueueProbe
from cyme.brokers.monitor import Brokers
from cyme.brokers.queues.browser import KombuBrowser
from cyme.brokers.queues.namespaces import identify_namespaces
from cyme.brokers.tasks.gateway import CeleryTaskGateway
from cyme.features.adoption.file import AdoptionFile
from cyme.features.adoption.foreign_workers import LocalForeignWorkers
from cyme.features.alerts.duty import AlertMonitor
from cyme.features.alerts.facts import AlertSources
from cyme.features.alerts.targets import AlertTargets
from cyme.features.cancelling.file import CancelledTasks
from cyme.features.diagnosis.duty import DiagnosisWatch
from cyme.features.limits.duty import LimitFiles
from cyme.features.mutes.shared import SharedMutes
from cyme.features.reachability import brokers as reachability
from cyme.features.schedules.beat import FOLLOW_S
from cyme.features.schedules.duty import Scheduler
from cyme.features.schedules.run_watch import RunWatch
from cyme.features.tokens import use_cases as tokens
from cyme.features.tokens.shared import SharedTokens
from cyme.features.watching import duty as watching
from cyme.greenlets.periodic_task import PeriodicTask
from cyme.http.server import HttpServer
from cyme.models.alerts import AlertKey, AlertKind, Condition
from cyme.models.names import WATCHED_APP
from cyme.models.records import Broker
from cyme.monitoring.history.writer import DAY_S, HistoryWriter
from cyme.monitoring.measures import BranchMeasures, DatabaseMeasures
from cyme.monitoring.namespaces import Namespaces
from cyme.monitoring.queues import QueueMonitor
from cyme.monitoring.traces.exporter import TraceExporter, collector_outbox
from cyme.service.parts import Parts
from cyme.service.service import Service
from cyme.settings import Loaded, Settings
from cyme.supervisor.celery_multi.logs import WorkerLogFiles
from cyme.supervisor.celery_multi.machine import LocalMachine
from cyme.supervisor.celery_multi.stacks import read_stacks
from cyme.supervisor.orphans import OrphanWorkers
from cyme.supervisor.supervisor import Supervisor
from cyme.text.words import listed
from cyme.timers import timer_s

logger = logging.getLogger(__name__)

#: The period for asking other branches about applications that this one does not know, in seconds.
LEARN_S = timer_s(5.0)

#: The period for asking another branch about missed cancellations of tasks, in seconds.
CANCELLED_S = 60.0
#: The branch checks this often whether a broker is due for a survey of its workers, in seconds.
UNMANAGED_S = timer_s(5.0)

#: The time that pending alerts have to be delivered at a stop, in seconds.
ALERTS_STOP_TIMEOUT_S = 2.0

#: The timeout for handing all instances over, in seconds. The rest stay with this branch.
DRAIN_TIMEOUT_S = 600.0

#: Applies a fleet file. It is passed in, so that other branches do not load the client.
Apply = Callable[[Service, ShutdownStack], None]


@dataclass(frozen=True, slots=True)
class _Parts:
    """The parts that the later steps of the start need."""

    brokers: Brokers
    supervisor: Supervisor
    queues: QueueMonitor
    alerts: AlertMonitor
    service: Service
    diagnoses: DiagnosisWatch
    runs: RunWatch
    scheduler: Scheduler


def start_branch(
    loaded: Loaded,
    listening: socket.socket | None,
    tls: ssl.SSLContext | None,
    lifetimes: ShutdownStack,
    on_halt: Callable[[str], None],
    apply: Apply | None = None,
) -> BranchFacts:
    """Start all parts of a branch in order, and return the facts for its banner.

    Raises ``StartupError`` if it cannot start, and ``StopAsked`` if it was asked to stop meanwhile.

    Args:
        listening: The HTTP socket, or None.
        on_halt: Ends the branch when another branch has its id.
        apply: Applies the fleet file, if the settings name one.
    """
    check(loaded.settings)
    _check_watched(loaded.settings)
    secret = alert_secret(loaded.settings)
    base = open_base(loaded, lifetimes)
    cluster = ClusterSetup(base, listening, on_halt)
    lifetimes.step(
        "joining the cluster",
        cluster.driver.start,
        end=cluster.driver.stop,
        end_title="leaving the cluster",
    )
    if loaded.settings.log_workers:  # it starts before the workers, so it stops after them
        secrets_of = partial(secrets_in_records, base.records)
        lifetimes.run(WorkerLines(base.directory / WORKERS_DIR, sys.stdout.fileno(), secrets_of))
    parts = _make_parts(base, cluster, secret)
    silent = ""
    if not loaded.settings.watches_application:  # whose broker may need the application's options
        ask = partial(why_silent, parts.brokers, base.default.broker, base.clock)
        silent = lifetimes.step("checking the broker", ask)
    lifetimes.step("finding other branches", cluster.wait_joined)
    # Before the first request, because the branch's own file may have copies of revoked tokens.
    share = parts.service.cluster_tokens.step
    lifetimes.step("", share)
    lifetimes.run(PeriodicTask(share, period_s=tokens.PERIOD_S, what="sharing tokens"))
    _begin_watching(base, parts, cluster)
    parts.service.draining.resume()
    if apply is not None:
        lifetimes.step("applying the fleet file", partial(apply, parts.service, lifetimes))
    if listening is not None:
        _serve(base, parts, cluster, listening, tls)
    # The branch announces that it is leaving before its parts stop.
    lifetimes.at_end(partial(cluster.driver.leave, PART_STOP_TIMEOUT_S))
    if loaded.settings.drain:
        lifetimes.at_end(
            partial(_drain, parts.service), "handing the instances over to other branches"
        )
    warnings = [each for each in (base.default.warning, silent) if each]
    return facts_of(loaded, base, cluster, listening, warnings)


def _check_watched(settings: Settings) -> None:
    if settings.watch and settings.broker:
        check_watchable(Broker(settings.broker))


def _make_parts(base: Base, cluster: ClusterSetup, secret: bytes | None) -> _Parts:
    settings, records, clock = base.settings, base.records, base.clock
    branch_id, default_broker = base.branch_id, base.default.broker

    def serialize(body: object, broker: Broker) -> Serialized:
        return service.own_serializers.serialize(body, broker)  # it is made below

    def decoder_of(broker: Broker) -> Decode | None:
        return service.own_serializers.decoder_of(broker)

    def probe_of(broker: Broker) -> QueueProbe:
        return access_to(broker).probe_of(broker)

    known = start_applications(base)
    access_to = start_access(base, cluster, known, serialize, decoder_of)
    gateway = CeleryTaskGateway(
        branch_id,
        base.database,
        clock,
        base.interpreter,
        lambda each: access_to(each).route,
        serialize,
    )
    base.lifetimes.run(gateway)
    brokers = Brokers(
        lambda each: access_to(each).control_of(each),
        clock,
        base.journal,
        interval_s=settings.sup_interval_s,
        stretch=cluster.stretch,
    )
    cancelled_tasks = CancelledTasks(base.directory / CANCELLED_TASKS_FILE, clock)
    base.lifetimes.step("", cancelled_tasks.load)
    adoptions = AdoptionFile(base.directory / ADOPTIONS_FILE)
    base.lifetimes.step("", adoptions.load)
    base.lifetimes.run(LimitFiles(base.directory / LIMITS_DIR, records))
    supervisor = start_supervisor(base, cluster, brokers, known, probe_of)

    def leads(broker: Broker) -> bool:
        return service.telemetry.collecting.leader(broker) == branch_id

    inspections = AnyInspections(access_to)
    queues = QueueMonitor(
        probe_of=probe_of,
        records=records,
        leads=leads,
        clock=clock,
        default_broker=default_broker,
        state_of=lambda instance: service.statuses.of(instance).status.state,
        ledgers=lambda: service.telemetry.collecting.ledgers(),  # noqa: PLW0108 - it is made below
        inspections=inspections,
        watched=lambda key: service.unmanaged_workers.watched_on(key),  # noqa: PLW0108 - as above
        is_backed_off=lambda it: service.unmanaged_workers.is_backed_off(it),  # noqa: PLW0108 - as above
    )
    alert_targets = AlertTargets(
        base.directory / ALERT_TARGETS_FILE,
        urls=settings.alert_urls,
        sender_of=partial(sender_of, secret=secret),
        peers=cluster.peers,
        cluster=settings.cluster,
        clock=clock,
    )
    mutes = SharedMutes(
        base.directory / MUTES_FILE, records=records, peers=cluster.peers, clock=clock
    )
    history = None
    if settings.task_history_days and settings.task_history_bytes:
        history = HistoryWriter(
            base.directory / TASKS_FILE,
            kept_s=settings.task_history_days * DAY_S,
            bytes_max=settings.task_history_bytes,
        )
    parts = Parts(
        records=records,
        supervisor=supervisor,
        brokers=brokers,
        gateway=gateway,
        journal=base.journal,
        members=cluster.members,
        peers=cluster.peers,
        clock=clock,
        default_broker=default_broker,
        default_result_backend=base.default.result_backend,
        watched_app=WATCHED_APP if settings.watch else None,
        watched_parameters=watched_parameters(settings) if settings.watch else None,
        not_joined=cluster.driver.not_joined,
        unheard=cluster.driver.unheard,
        credentials=cluster.credentials,
        endpoints=(cluster.links.calls_at, cluster.links.heartbeats_at),
        load=lambda: os.getloadavg()[0],
        hub_lag_s=lambda: cluster.driver.node.lag_s,
        memory_bytes=lambda: int(psutil.Process().memory_info().rss),
        queue_monitor=queues,
        log_files=WorkerLogFiles(base.directory / WORKERS_DIR),
        token_store=base.tokens,
        cluster_tokens=SharedTokens(
            base.directory / CLUSTER_TOKENS_FILE,
            own=base.tokens,
            members=cluster.members,
            peers=cluster.peers,
            clock=clock,
        ),
        alerts=lambda: alerts.firing(),  # noqa: PLW0108 - as above
        alert_targets=alert_targets,
        mutes=mutes,
        machine=LocalMachine(),
        interpreter=base.interpreter,
        event_listeners=lambda each, sink: access_to(each).listener_of(each, sink),
        cancelled=cancelled_tasks,
        known_applications=known,
        task_history=history,
        inspections=inspections,
        load_probe_of=lambda each: access_to(each).load_probe_of(each),
        surveys=AnySurveys(access_to),
        foreign_workers=LocalForeignWorkers(),
        adoption_file=adoptions,
        browser=KombuBrowser(branch_id),
        limit_reader=AnyLimitReader(access_to),
        read_stacks=read_stacks,
        on_run_by_hand=lambda *args: scheduler.note_run_by_hand(*args),  # noqa: PLW0108 - as above
    )
    service = Service(parts)
    base.lifetimes.at_end(partial(service.stop, PART_STOP_TIMEOUT_S))
    diagnoses = DiagnosisWatch(service.diagnoses, queues, service.telemetry.collecting, clock)
    runs = RunWatch(
        records=records,
        clock=clock,
        leads=service.leads_events_of,
        find=service.telemetry.seen,
        task_of=service.application_runs.task_of,
        queues=queues.known,
    )
    scheduler = Scheduler(
        records=records,
        members=cluster.members,
        peers=cluster.peers,
        lease_of=lambda each: access_to(each).lease_of(each),
        clock=clock,
        journal=base.journal,
        default_broker=default_broker,
        overlapping=service.schedule_runs.overlapping,
        on_sent=service.schedule_runs.note_sent,
        applications=service.application_runs,
    )
    alerts = AlertMonitor(
        AlertSources(
            records=records,
            peers=cluster.peers,
            status_of=supervisor.status,
            trouble_of=supervisor.trouble,
            memory_growth_of=supervisor.memory_growth,
            brokers=brokers,
            queues=queues.known,
            leads=leads,
            clock=clock,
            default_broker=default_broker,
            thresholds=thresholds_of(settings),
            schedules=lambda: [*of_unsent(scheduler.unsent()), *runs.troubles()],
            is_schedule_known=runs.is_known,
            scaling=service.scaler.conditions,
            clock_fault=cluster.driver.clock_fault,
            machine=partial(_of_machine, base, service),
            load_failures=known.failures,
            diagnosed=diagnoses.conditions,
            findings=diagnoses.findings,
        ),
        cluster=settings.cluster,
        journal=base.journal,
        targets=alert_targets,
        mutes=mutes,
    )
    cluster.driver.serve(cluster.peers.perform)
    return _Parts(brokers, supervisor, queues, alerts, service, diagnoses, runs, scheduler)


def _of_machine(base: Base, service: Service) -> Iterator[Condition]:
    yield from of_disk(base.branch_id, base.directory)
    yield from service.contacts.conditions()
    yield from service.partitions.conditions()
    if reason := service.parts.not_joined():
        yield Condition(AlertKey(AlertKind.BRANCH_NOT_JOINED, base.branch_id), reason)


def _begin_watching(base: Base, parts: _Parts, cluster: ClusterSetup) -> None:
    run, service = base.lifetimes.run, parts.service
    telemetry = service.telemetry
    if base.settings.traces_url is not None:
        traces = TraceExporter(collector_outbox(base.settings.traces_url), telemetry.sighting)
        telemetry.follow(traces.note)
        run(traces, stop_timeout_s=ALERTS_STOP_TIMEOUT_S)
    namespaces = Namespaces(
        identify=partial(identify_namespaces, base.branch_id),
        records=base.records,
        clock=base.clock,
        default_broker=base.default.broker,
    )
    base.records.namespace_of = namespaces.namespace_of
    run(namespaces)
    run(telemetry)
    run(
        OrphanWorkers(
            records=base.records,
            members=cluster.members,
            brokers=parts.brokers,
            journal=base.journal,
            clock=base.clock,
            default_broker=base.default.broker,
            leader_of=telemetry.collecting.leader,
        )
    )
    applications, unmanaged = service.applications, service.unmanaged_workers
    run(PeriodicTask(applications.learn, period_s=LEARN_S, what="fetching application settings"))
    run(PeriodicTask(unmanaged.refresh, period_s=UNMANAGED_S, what="looking for unmanaged workers"))
    if base.settings.watch:
        keep, step = service.watching.keep_app, service.watching.step
        run(PeriodicTask(keep, period_s=watching.PERIOD_S, is_due=True, what="keeping its app"))
        run(PeriodicTask(step, period_s=service.watching.pause_s, what="watching workers"))
    run(PeriodicTask(service.beat_schedules.follow, period_s=FOLLOW_S, what="following beat"))
    learn = service.task_cancelling.learn
    run(PeriodicTask(learn, period_s=CANCELLED_S, is_due=True, what="fetching cancelled tasks"))
    period_s = reachability.PERIOD_S
    run(PeriodicTask(service.contacts.check, period_s=period_s, what="checking lost brokers"))
    run(PeriodicTask(service.partitions.check, period_s=period_s, what="looking for partitions"))
    if (after_s := base.settings.takeover_s) is not None:
        lend = partial(service.lending.step, after_s)
        run(PeriodicTask(lend, period_s=period_s, what="lending instances"))
    run(service.adoptions.watch)
    run(service.builder)
    run(service.release_driver)
    run(service.scaler)
    run(parts.queues)
    run(parts.diagnoses)
    run(parts.runs)
    run(parts.scheduler)
    run(parts.alerts, stop_timeout_s=ALERTS_STOP_TIMEOUT_S)


def _serve(
    base: Base,
    parts: _Parts,
    cluster: ClusterSetup,
    listening: socket.socket,
    tls: ssl.SSLContext | None,
) -> None:
    settings = base.settings
    host, port = listening.getsockname()[:2]
    streams = Broadcaster(parts.service)
    base.lifetimes.at_end(partial(streams.stop, PART_STOP_TIMEOUT_S))
    app = create_app(
        parts.service,
        authenticate=partial(parts.service.cluster_tokens.authenticate, base.tokens.authenticate),
        open_access=is_loopback(listening) and not settings.require_token,
        allowed_hosts=host_names(settings),
        streams=streams,
        measures=partial(_measures, base, parts, cluster),
    )
    if cluster.authority is not None:
        hosts = hosts_of(settings, host, cluster.links.calls_at)
        tls = BranchCertificate(cluster.authority, hosts).served_beside(tls)
    server = HttpServer(app, (host, port), tls=tls, listening=listening)
    base.lifetimes.run(server, "serving HTTP", end_title="answering the last requests")


def _measures(base: Base, parts: _Parts, cluster: ClusterSetup) -> BranchMeasures:
    database = base.database
    return BranchMeasures(
        restarts=parts.supervisor.restarts,
        reconciles=parts.supervisor.reconciles,
        brokers=parts.brokers.measures(),
        database=DatabaseMeasures(
            is_well=database.healthy(),
            waiting=database.waiting,
            writes=database.works,
            commits=database.groups,
            busy_s=database.busy_s,
        ),
        sockets=asdict(cluster.links.traffic),
        faults=cluster.driver.faults,
        schedules=parts.runs.measures(),
        leases=len(parts.scheduler.held()),
    )


def _drain(service: Service) -> None:
    """Hand all instances over to other branches, and log those that stay."""
    left = service.draining.drain_and_wait(DRAIN_TIMEOUT_S)
    if left:
        logger.warning(
            "%d instances could not be handed over and stay with this branch: %s",
            len(left),
            listed([f"{name} ({why})" for name, why in left.items()]),
        )
