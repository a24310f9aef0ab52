"""Gathers the parts of a running branch that the use cases of its watching half work with."""

from __future__ import annotations

import logging
import os
from functools import partial

import psutil

from cyme.api.service.parts import Parts
from cyme.base.runtime import sqlite_library
from cyme.branch.access import AnyInspections, AnyLimitReader, AnySurveys
from cyme.branch.alerting import sender_of
from cyme.branch.base import Base
from cyme.branch.broker_access import BrokerParts
from cyme.branch.containers import WorkersReadiness, is_workers_container
from cyme.branch.directory import (
    ALERT_TARGETS_FILE,
    CANCELLED_TASKS_FILE,
    CLUSTER_TOKENS_FILE,
    LIMITS_DIR,
    MUTES_FILE,
    OUTLIVED_FILE,
    TASKS_FILE,
)
from cyme.branch.hosting_binding import LateOwnWorkers
from cyme.branch.late_binding import OpenAlerts
from cyme.branch.machine import LocalMachine
from cyme.branch.watched import watched_parameters
from cyme.brokers.keys import NamespaceOf
from cyme.brokers.queues.browser import KombuBrowser
from cyme.brokers.queues.stored_rules import open_rules
from cyme.controller.application.known import KnownApplications
from cyme.models.cluster import Membership
from cyme.peers.peers import Peers
from cyme.watching.alerts.targets import AlertTargets
from cyme.watching.cancelling.file import CancelledTasks
from cyme.watching.history.writer import DAY_S, HistoryWriter
from cyme.watching.limits.loop import LimitFiles
from cyme.watching.mutes.shared import SharedMutes
from cyme.watching.queues.monitor import QueueMonitor
from cyme.watching.schedules.unsent import UnsentRuns
from cyme.watching.tokens.shared import SharedTokens

logger = logging.getLogger(__name__)


def open_feature_files(base: Base) -> CancelledTasks:
    """Read the cancelled tasks, and begin to write the limits. Workers need both at their start."""
    cancelled_tasks = CancelledTasks(base.directory / CANCELLED_TASKS_FILE, base.clock)
    base.lifetimes.step("", cancelled_tasks.load)
    base.lifetimes.run(LimitFiles(base.directory / LIMITS_DIR, base.records))
    return cancelled_tasks


def service_parts(
    base: Base,
    *,
    members: Membership,
    peers: Peers,
    applications: KnownApplications,
    namespace_of: NamespaceOf,
    broker_parts: BrokerParts,
    cancelled: CancelledTasks,
    own_workers: LateOwnWorkers,
    unsent_runs: UnsentRuns,
    open_alerts: OpenAlerts,
    alert_secret: bytes | None,
) -> Parts:
    """Return the parts of a ``Service``. Nothing is started."""
    settings = base.settings
    access_to = broker_parts.access_to
    inspections = AnyInspections(access_to)
    pollers = broker_parts.pollers
    new_queue_monitor = partial(
        QueueMonitor,
        pollers=pollers,
        probe_of=broker_parts.probe_of,
        records=base.records,
        namespace_of=namespace_of,
        clock=base.clock,
        inspections=inspections,
    )
    readiness = WorkersReadiness(
        lambda: (own_workers.status(each.name).state for each in base.records.instances_owned())
    )
    return Parts(
        # The records and the cluster.
        records=base.records,
        find_application=applications,
        namespace_of=namespace_of,
        journal=base.journal,
        clock=base.clock,
        members=members,
        peers=peers,
        default_broker=base.default.broker,
        default_result_backend=base.default.result_backend,
        is_embedded_wanted=base.settings.embedded_broker,
        clock_behind_s=members.clock_behind_s,
        not_joined=members.not_joined,
        watched_app=settings.watched_app,
        watched_parameters=watched_parameters(settings) if settings.watch else None,
        watch_links=settings.watch_links or (),
        # This machine and its workers.
        supervisor=own_workers,
        workers_not_ready=readiness.obstacle if is_workers_container(settings) else str,
        starts_with_events=not settings.without_task_events,
        known_applications=applications,
        machine=LocalMachine(),
        log_files=own_workers,
        read_stacks=own_workers.read_stacks,
        load=lambda: os.getloadavg()[0],
        hub_lag_s=members.lag_s,
        memory_bytes=lambda: int(psutil.Process().memory_info().rss),
        # The brokers.
        brokers=broker_parts.brokers,
        gateway=broker_parts.gateway,
        event_listeners=lambda broker, sink: access_to(broker).listener_of(broker, sink),
        new_queue_monitor=new_queue_monitor,
        polled_queues=pollers.known,
        inspections=inspections,
        surveys=AnySurveys(access_to),
        event_switch=broker_parts.event_switch,
        browser=KombuBrowser(base.branch_id),
        limit_reader=AnyLimitReader(access_to),
        open_rules=partial(open_rules, base.branch_id),
        load_probe_of=broker_parts.load_probe_of,
        # What the features keep.
        token_store=base.tokens,
        cluster_tokens=_shared_tokens(base, members, peers),
        cancelled=cancelled,
        alert_targets=_alert_targets(base, peers, alert_secret),
        mutes=_shared_mutes(base, peers),
        task_history=_task_history(base),
        outside_store=base.outside_store,
        alerts=open_alerts.firing,
        lasting_findings=open_alerts.lasting_findings,
        on_run_by_hand=unsent_runs.forget_refusal,
    )


def _shared_tokens(base: Base, members: Membership, peers: Peers) -> SharedTokens:
    return SharedTokens(
        base.directory / CLUSTER_TOKENS_FILE,
        outlived_path=base.directory / OUTLIVED_FILE,
        own=base.tokens,
        members=members,
        peers=peers,
        clock=base.clock,
    )


def _alert_targets(base: Base, peers: Peers, secret: bytes | None) -> AlertTargets:
    return AlertTargets(
        base.directory / ALERT_TARGETS_FILE,
        urls=base.settings.alert_urls,
        external_url=base.settings.external_url,
        sender_of=partial(sender_of, secret=secret),
        peers=peers,
        cluster=base.settings.cluster,
        clock=base.clock,
    )


def _shared_mutes(base: Base, peers: Peers) -> SharedMutes:
    path = base.directory / MUTES_FILE
    return SharedMutes(path, records=base.records, peers=peers, clock=base.clock)


def _task_history(base: Base) -> HistoryWriter | None:
    """Return the writer of the task history; None if the settings or SQLite rule it out."""
    settings = base.settings
    if not settings.task_history_days or not settings.task_history_bytes:
        return None
    if lack := sqlite_library.lack(needs_json=True):
        logger.warning("the task history is turned off: %s", lack)
        return None
    return HistoryWriter(
        base.directory / TASKS_FILE,
        kept_s=settings.task_history_days * DAY_S,
        bytes_max=settings.task_history_bytes,
    )
