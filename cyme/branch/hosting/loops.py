"""Starts the work that the hosting half does without a request."""

from __future__ import annotations

from functools import partial

from cyme.api.service.service import Service
from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.branch.base import Base
from cyme.branch.directory import CHANNELS_DIR
from cyme.branch.watching_half import WatchingHalf
from cyme.brokers.control.returns import MessageReturns
from cyme.hosting.backups.loop import RestoreCheck
from cyme.hosting.supervisor.orphans import OrphanWorkers
from cyme.models.records import BranchId, Broker
from cyme.watching.reachability import brokers as reachability


def start_loops(watching: WatchingHalf, restore_check: RestoreCheck) -> None:
    base = watching.base
    service = watching.service
    hosting = service.hosting
    run = watching.places.loops.run
    run(restore_check)
    run(_orphan_workers(base, service, restore_check))
    channels = base.directory / CHANNELS_DIR
    run(MessageReturns(channels, watching.broker_parts.relay, service.find.brokers_in_use))
    period_s = reachability.REACHABILITY_PERIOD_S
    run(PeriodicTask(hosting.partitions.check, period_s=period_s, what="looking for partitions"))
    if (after_s := base.settings.takeover_s) is not None:
        lend = partial(hosting.lending.step, after_s)
        run(PeriodicTask(lend, period_s=period_s, what="lending instances"))
    run(hosting.adoptions.watch)
    run(hosting.builder)
    run(hosting.release_driver)
    hosting.draining.resume()


def _orphan_workers(base: Base, service: Service, restore_check: RestoreCheck) -> OrphanWorkers:
    def leader_of(broker: Broker) -> BranchId | None:
        # To a restored branch, the workers of a cluster that still runs would seem to be orphans.
        is_in_doubt = restore_check.why_wait(broker)
        return None if is_in_doubt else service.telemetry.collecting.choice.leader(broker)

    return OrphanWorkers(
        records=base.records,
        find_application=service.parts.find_application,
        members=service.parts.members,
        brokers=service.parts.brokers,
        journal=base.journal,
        clock=base.clock,
        default_broker=base.default.broker,
        leader_of=leader_of,
    )
