"""Builds and starts the work that the watching half does without a request.

The loops start in the order of ``start_loops``, and stop in the reverse order. Those that
record tasks stop after the workers, whose last tasks they would otherwise miss.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from math import inf

from msgspec import Struct

from cyme.api.service.service import Service
from cyme.base.greenlets.periodic_task import PeriodicTask, aligned
from cyme.base.runtime.timers import timer_s
from cyme.branch.alerting import disk_shortage, ping_of, thresholds_of
from cyme.branch.base import Base
from cyme.branch.broker_access import BrokerParts
from cyme.branch.hosting_binding import AlertingSupervision, HostingReports
from cyme.branch.lone_watch import DORMANT_PERIOD_S
from cyme.branch.shutdown_stack import ShutdownStack
from cyme.brokers.keys import broker_key
from cyme.controller.leaders.namespaces import Namespaces
from cyme.models.records import App
from cyme.values import replace
from cyme.watching.alerts.facts import AlertSources
from cyme.watching.alerts.loop import AlertMonitor
from cyme.watching.alerts.stored import StoredAlerts
from cyme.watching.diagnosis.loop import DiagnosisMonitor
from cyme.watching.diagnosis.rules.findings import Cause, Finding
from cyme.watching.diagnosis.rules.observations import observed
from cyme.watching.mirroring.loop import MIRROR_PERIOD_S
from cyme.watching.queues.broker_budgets import BrokerBudgets
from cyme.watching.reachability import brokers as reachability
from cyme.watching.schedules.beat import FOLLOW_S
from cyme.watching.schedules.loop import Scheduler
from cyme.watching.schedules.run_monitor import RunMonitor
from cyme.watching.schedules.unsent import UnsentRuns
from cyme.watching.tasks.loop import asking_for_depth
from cyme.watching.traces.exporter import TraceExporter, collector_outbox
from cyme.watching.watch import loop as watching

#: The period for asking other branches about applications that this one does not know, in seconds.
LEARN_S = timer_s(5.0)

#: The period for asking another branch about missed cancellations of tasks, in seconds.
CANCELLED_S = 60.0
#: The branch checks this often whether a broker is due for a survey of its workers, in seconds.
UNMANAGED_S = timer_s(5.0)

#: The time that pending alerts have to be delivered at a stop, in seconds.
ALERTS_STOP_TIMEOUT_S = 2.0


class Loops(Struct, frozen=True, kw_only=True):
    """The loops that are built on top of the use cases."""

    diagnoses: DiagnosisMonitor
    runs: RunMonitor
    scheduler: Scheduler
    alerts: AlertMonitor


# --- building ------------------------------------------------------------------------------------


def make_loops(
    base: Base,
    service: Service,
    *,
    broker_parts: BrokerParts,
    supervisor: AlertingSupervision,
    unsent_runs: UnsentRuns,
    hosting: HostingReports,
) -> Loops:
    """Build the loops. The alerts come last, because they report on all others."""
    parts = service.parts
    queues = service.queue_monitor
    diagnoses = DiagnosisMonitor(
        service.led_brokers, queues, service.telemetry.collecting, base.clock
    )

    def heard_since(app: App) -> float:
        collected = service.telemetry.collecting.sink_of(broker_key(service.find.broker_of(app)))
        return collected.ledger.missed_at if collected and collected.is_listening else inf

    runs = RunMonitor(
        records=base.records,
        clock=base.clock,
        leads=service.leads_events_of,
        heard_since=heard_since,
        find=service.telemetry.known.seen,
        task_of=service.application_runs.task_of,
        queues=queues.known,
    )

    def may_send(app: str) -> bool:
        is_reached = service.context.embedded.reaches(parts.peers.here, app)
        return is_reached and hosting.allows_schedules(app)

    scheduler = Scheduler(
        records=base.records,
        find_application=parts.find_application,
        members=parts.members,
        peers=parts.peers,
        lease_of=broker_parts.lease_of,
        clock=base.clock,
        journal=base.journal,
        default_broker=base.default.broker,
        reaches=may_send,
        overlapping=service.schedule_runs.overlapping,
        on_sent=service.schedule_runs.note_sent,
        align=service.schedules.align,
        applications=service.application_runs,
        unsent_runs=unsent_runs,
    )
    sources = AlertSources(
        records=base.records,
        find_application=parts.find_application,
        peers=parts.peers,
        status_of=supervisor.status,
        trouble_of=supervisor.trouble,
        memory_growth_of=supervisor.memory_growth,
        brokers=broker_parts.brokers,
        queues=queues.known,
        leads=service.leads,
        clock=base.clock,
        default_broker=base.default.broker,
        thresholds=thresholds_of(base.settings),
        is_schedule_known=runs.is_known,
        of_parts=partial(_findings, base, service, scheduler, runs, hosting),
        has_checked=service.led_brokers.has_checked,
        diagnosed_at=service.led_brokers.diagnosed_at,
    )
    watched = service.telemetry.watched_apps
    alerts = AlertMonitor(
        sources,
        cluster=base.settings.cluster,
        journal=base.journal,
        targets=parts.alert_targets,
        mutes=parts.mutes,
        stored=StoredAlerts(watched.own, lambda: watched.broker, parts.open_rules, base.clock),
        watched_app=base.settings.watched_app,
    )
    return Loops(
        diagnoses=diagnoses,
        runs=runs,
        scheduler=scheduler,
        alerts=alerts,
    )


def _findings(
    base: Base, service: Service, scheduler: Scheduler, runs: RunMonitor, hosting: HostingReports
) -> Iterator[Finding]:
    """Yield the findings of all parts. A part below the diagnosis only describes its fault."""
    for cause, fault in (
        (Cause.DISK_NEARLY_FULL, disk_shortage(base.directory)),
        (Cause.DATABASE_LOST, base.outside_store and base.outside_store.fault()),
        (Cause.BRANCH_CUT_OFF, service.contacts.cut()),
        (Cause.BRANCH_NOT_JOINED, service.parts.not_joined()),
    ):
        if fault:
            yield observed(cause, base.branch_id, fault)
    for cause, troubles in (
        (Cause.SCHEDULE_NOT_SENT, scheduler.unsent()),
        (Cause.SCHEDULE_LATE, runs.late()),
        (Cause.SCHEDULE_FAILING, runs.failing()),
    ):
        for each in troubles:
            finding = observed(cause, each.schedule or each.app, each.reason, each.app, each.since)
            yield replace(finding, until=each.until)
    yield from hosting.findings()
    for failure in service.parts.known_applications.failures():
        yield observed(Cause.APP_NOT_LOADING, failure.app, failure.summary, since=failure.since)
    yield from service.scaler.findings()
    yield from service.led_brokers.open_findings()


# --- starting ------------------------------------------------------------------------------------


def start_loops(
    base: Base,
    service: Service,
    namespaces: Namespaces,
    loops: Loops,
    after_workers: ShutdownStack,
) -> None:
    run = base.lifetimes.run
    _start_tracing(base, service, after_workers)
    run(service.audit)
    service.audit.sleep_during(base.dormancy)
    run(base.dormancy.add(namespaces, DORMANT_PERIOD_S))
    after_workers.run(service.telemetry)
    service.telemetry.copying.sleep_during(base.dormancy)
    run(service.settling)
    _start_following_workers(base, service)
    _start_following_tasks(base, service)
    period_s = reachability.REACHABILITY_PERIOD_S
    run(PeriodicTask(service.contacts.check, period_s=period_s, what="checking lost brokers"))
    run(service.mirroring)
    if base.settings.watch:
        share = partial(service.schedule_pauses.step, loops.scheduler.has_replica)
        run(PeriodicTask(share, period_s=MIRROR_PERIOD_S, is_due=True, what="sharing pauses"))
    run(service.scaler)
    run(service.queue_monitor)
    _start_budgets(base, service)
    run(service.line_upkeep)
    run(loops.diagnoses)
    run(loops.runs)
    run(loops.alerts, stop_timeout_s=ALERTS_STOP_TIMEOUT_S)
    if base.settings.ping_url is not None:
        run(ping_of(base.settings.ping_url, loops.alerts.obstacle))


def _start_tracing(base: Base, service: Service, after_workers: ShutdownStack) -> None:
    url = base.settings.traces_url
    telemetry = service.telemetry
    if url is None:
        return
    traces = TraceExporter(collector_outbox(url), telemetry.snapshot)
    telemetry.follow(traces.note)
    after_workers.run(traces, stop_timeout_s=ALERTS_STOP_TIMEOUT_S)


def _start_budgets(base: Base, service: Service) -> None:
    budgets = BrokerBudgets(service.queue_monitor.pollers, base.clock)
    service.telemetry.follow(budgets.note)
    base.lifetimes.run(budgets)


def _start_following_workers(base: Base, service: Service) -> None:
    """Learn the applications of other branches, and the workers that no branch has started."""
    run = base.lifetimes.run
    applications = service.applications
    unmanaged = service.unmanaged_workers
    run(PeriodicTask(applications.learn, period_s=LEARN_S, what="fetching application settings"))
    run(PeriodicTask(unmanaged.refresh, period_s=UNMANAGED_S, what="looking for unmanaged workers"))
    if base.settings.watch:
        keep = service.watching.keep_app
        step = service.watching.step
        run(
            PeriodicTask(
                keep, period_s=watching.ENABLE_EVENTS_PERIOD_S, is_due=True, what="keeping its app"
            )
        )
        run(PeriodicTask(step, period_s=service.watching.pause_s, what="watching workers"))
        judge = service.attached_releases

        def pause_s() -> float | None:
            return aligned(judge.pause_s())

        run(PeriodicTask(judge.step, period_s=pause_s, is_due=True, what="judging releases"))


def _start_following_tasks(base: Base, service: Service) -> None:
    """Learn the schedules of applications, and the tasks that other branches have cancelled."""
    run = base.lifetimes.run
    run(PeriodicTask(service.beat_schedules.follow, period_s=FOLLOW_S, what="following beat"))
    learn = service.task_cancelling.learn
    run(PeriodicTask(learn, period_s=CANCELLED_S, is_due=True, what="fetching cancelled tasks"))
    run(service.id_freeing)
    run(asking_for_depth(service.telemetry.depths, service.parts.brokers))
