"""Builds and starts the parts that supervise the workers of a branch."""

from __future__ import annotations

import logging
import sys
import time
from functools import partial
from math import inf

from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.base.text.words import listed
from cyme.branch.access import AnySurveys
from cyme.branch.base import LOGS_PERIOD_S
from cyme.branch.directory import (
    CANCELLED_TASKS_FILE,
    CHANNELS_DIR,
    LIMITS_DIR,
    RESTORE_CHECK_FILE,
    WORKERS_DIR,
)
from cyme.branch.hosting.cluster_setup import ClusterSetup
from cyme.branch.machine import LocalMachine
from cyme.branch.settings import Settings
from cyme.branch.shutdown_stack import PART_STOP_TIMEOUT_S
from cyme.branch.watching_half import WatchingHalf
from cyme.brokers.control.listening import connected_branches
from cyme.controller.application.autoreload import Autoreload
from cyme.controller.application.code_monitor import CodeMonitor
from cyme.controller.application.specs import WorkerDefaults
from cyme.controller.embedded import EmbeddedApps
from cyme.hosting.backups.loop import RestoreCheck
from cyme.hosting.cluster.liveness_check import LivenessCheck
from cyme.hosting.supervisor.celery_multi.log_rotation import LogLimits
from cyme.hosting.supervisor.celery_multi.own_workers import LocalOwnWorkers
from cyme.hosting.supervisor.celery_multi.workers import CeleryMulti
from cyme.hosting.supervisor.managed_instances import ManagedInstances
from cyme.hosting.supervisor.memory_monitor import MemoryMonitor
from cyme.hosting.supervisor.predecessors import Predecessors
from cyme.hosting.supervisor.recovery import TaskRecovery
from cyme.hosting.supervisor.rules.state import RestartPolicy, Timeouts
from cyme.hosting.supervisor.stalls import StallMonitor
from cyme.hosting.supervisor.substitutes import Substitutes
from cyme.hosting.supervisor.supervisor import Supervisor
from cyme.hosting.supervisor.turns import RestartTurns

logger = logging.getLogger(__name__)

#: The period of the log line that lists the workers still finishing their tasks, in seconds.
WAITING_LOG_PERIOD_S = 60.0

#: A starting worker spends about half of its time waiting for its broker and for the supervisor's
#: next poll. So it takes more starts than processors to keep the processors busy.
STARTS_PER_PROCESSOR = 4


def open_restore_check(watching: WatchingHalf) -> RestoreCheck:
    """Return the check that holds workers back after a restore. It starts with the loops."""
    base = watching.base
    broker_parts = watching.broker_parts
    check = RestoreCheck(
        path=base.directory / RESTORE_CHECK_FILE,
        records=base.records,
        applications=watching.applications,
        machine=LocalMachine(),
        peers=watching.peers,
        surveys=AnySurveys(broker_parts.access_to),
        lease_of=broker_parts.lease_of,
        connected_branches=partial(connected_branches, base.branch_id),
        clock=base.clock,
        default_broker=base.default.broker,
        quiet_s=base.settings.wait_after_broker_revived_s,
    )
    check.load()
    return check


def start_supervisor(
    watching: WatchingHalf,
    cluster: ClusterSetup,
    turns: RestartTurns,
    restore_check: RestoreCheck,
) -> Supervisor:
    """Start the supervisor, its monitors and the rotation of logs."""
    base = watching.base
    broker_parts = watching.broker_parts
    applications = watching.applications
    peers = watching.peers
    settings = base.settings
    lifetimes = watching.places.workers
    records = base.records
    brokers = broker_parts.brokers
    defaults = WorkerDefaults(
        branch=base.branch_id,
        python=sys.executable,
        loglevel=settings.loglevel,
        default_broker=base.default.broker,
        default_result_backend=base.default.result_backend,
        webhook_allow=settings.webhook_allow,
        task_events=not settings.without_task_events,
        failed_tasks=not settings.forget_failed_tasks,
        cancelled_tasks=str(base.directory / CANCELLED_TASKS_FILE),
        limits=str(base.directory / LIMITS_DIR),
        channels=str(base.directory / CHANNELS_DIR),
    )

    workers = CeleryMulti(
        base.directory / WORKERS_DIR,
        base.interpreter,
        log_limits=LogLimits(bytes_max=settings.log_bytes_max, kept=settings.logs_kept),
    )
    lifetimes.at_end(partial(workers.stop, PART_STOP_TIMEOUT_S))
    lifetimes.run(PeriodicTask(workers.tend_logs, period_s=LOGS_PERIOD_S, what="rotating the logs"))
    lifetimes.run(CodeMonitor(applications, base.journal, base.clock))
    machine = LocalMachine()
    lifetimes.run(turns)
    predecessors = Predecessors(peers)
    lifetimes.run(predecessors)
    substitutes = Substitutes(brokers, cluster.members.unmet)
    lifetimes.run(substitutes)
    embedded = EmbeddedApps(records, applications, base.default.broker, peers)
    instances = ManagedInstances(
        records=records,
        find_application=applications,
        workers=workers,
        journal=base.journal,
        clock=base.clock,
        defaults=defaults,
        default_broker=base.default.broker,
        is_unfenced=cluster.driver.is_unfenced,
        keeps=cluster.driver.keeps,
        on_standby=cluster.driver.on_standby,
        predecessors=predecessors,
        substitutes=substitutes,
        why_misplaced=embedded.why_misplaced,
        why_wait=restore_check.why_wait,
        spec_in_use=applications.spec_in_use,
    )
    supervisor = Supervisor(
        instances,
        brokers=brokers,
        turns=turns,
        applications=applications,
        builds=applications.builds,
        policy=policy_of(settings),
        parallel_starts=settings.parallel_starts or STARTS_PER_PROCESSOR * machine.processors(),
        on_status=cluster.driver.on_status,
    )
    examiner = LivenessCheck(
        brokers=brokers,
        records=records,
        find_application=applications,
        machine=machine,
        defaults=defaults,
        default_broker=base.default.broker,
        is_on_this_machine=partial(peers.share_machine, peers.here),
        applications=applications,
        spec_in_use=applications.spec_in_use,
        wait_after_revived_s=settings.wait_after_broker_revived_s,
    )
    # This dependency is circular, as ``cyme.branch.late_binding`` explains.
    cluster.driver.attach(supervisor, examiner.examine)
    lifetimes.step(
        "finding running workers and starting the supervisor",
        supervisor.start,
        end=lambda: _stop(supervisor, settings, cluster, with_workers=base.lifetimes.is_for_good),
        end_title="stopping the supervisor",
    )
    stalls = StallMonitor(
        consuming=supervisor.consuming,
        restart=supervisor.restart,
        can_start=lambda name: all(
            each.has_fallback for each in applications.failures() if name in each.instances
        ),
        probe_of=broker_parts.probe_of,
        pollers=broker_parts.pollers,
        brokers=brokers,
        records=records,
        journal=base.journal,
    )
    lifetimes.run(stalls)
    lifetimes.run(MemoryMonitor(instances))
    own = LocalOwnWorkers(base.branch_id)
    lifetimes.run(TaskRecovery(records=records, brokers=brokers, own=own, journal=base.journal))
    if settings.autoreload:
        autoreload = Autoreload(
            records=records,
            applications=applications,
            python=defaults.python,
            restart=supervisor.restart,
            journal=base.journal,
        )
        lifetimes.run(autoreload)
    return supervisor


def _stop(
    supervisor: Supervisor, settings: Settings, cluster: ClusterSetup, *, with_workers: bool
) -> None:
    if with_workers and _stop_workers(supervisor, settings):
        cluster.driver.note_workers_stopped()
    supervisor.stop(PART_STOP_TIMEOUT_S)


def _stop_workers(supervisor: Supervisor, settings: Settings) -> bool:
    """Stop all workers, and return whether they ended; periodically log those that still run."""
    logger.info("stopping all workers")
    limit_s = inf
    if settings.stop_timeout_s is not None:
        limit_s = settings.stop_timeout_s + settings.kill_timeout_s + PART_STOP_TIMEOUT_S
        limit_s += supervisor.soft_shutdown_s()
    deadline = time.monotonic() + limit_s
    while not supervisor.stop_workers(min(WAITING_LOG_PERIOD_S, deadline - time.monotonic())):
        left = listed(supervisor.running())
        if time.monotonic() >= deadline:
            logger.error("not all workers ended within %g s: %s", limit_s, left)
            return False
        logger.info("waiting until the workers have finished their tasks: %s", left)
    return True


def policy_of(settings: Settings) -> Timeouts:
    return Timeouts(
        start_timeout_s=settings.start_timeout_s,
        stop_timeout_s=settings.stop_timeout_s,
        kill_timeout_s=settings.kill_timeout_s,
        unresponsive_after_s=settings.unresponsive_after_s,
        wait_after_broker_revived_s=settings.wait_after_broker_revived_s,
        restarts=RestartPolicy(failures_max=settings.restarts_max),
    )
