"""Builds the adapters of direct and of relayed brokers, and chooses those of each broker."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from msgspec import Struct

from cyme.base.greenlets.part import Part
from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.branch.access import AccessTo, BrokerAccess
from cyme.branch.base import Base
from cyme.branch.directory import CHANNELS_DIR, MOMENTS_FILE
from cyme.branch.late_binding import Serializers
from cyme.branch.lone_watch import DORMANT_PERIOD_S
from cyme.branch.machine import LocalMachine
from cyme.branch.shutdown_stack import PART_STOP_TIMEOUT_S
from cyme.brokers.connection.serializers import DecoderOf, Serialize
from cyme.brokers.control.batches import Batches
from cyme.brokers.control.channels import PRUNE_PERIOD_S, ChannelDirectories
from cyme.brokers.control.control import CeleryControl
from cyme.brokers.control.event_switch import RabbitEventSwitch
from cyme.brokers.control.inspection import CeleryInspections
from cyme.brokers.control.load import CeleryLoadProbe
from cyme.brokers.control.relayed import (
    RelayedControl,
    RelayedInspections,
    RelayedLoadProbe,
    RelayedSurveys,
)
from cyme.brokers.control.surveys import CelerySurveys
from cyme.brokers.events.listeners import (
    EVENT_BATCH_PAUSE_S,
    WATCHED_BATCH_PAUSE_S,
    CeleryEventListener,
    files,
)
from cyme.brokers.events.time_slices import TimeSlices
from cyme.brokers.interfaces import LoadProbe, QueueProbe
from cyme.brokers.monitors import Brokers
from cyme.brokers.queues.limits import KombuLimitReader
from cyme.brokers.queues.probe import KombuProbe
from cyme.brokers.queues.relayed import RelayedLimitReader, RelayedProbe
from cyme.brokers.relay import Relay
from cyme.brokers.schedules.interfaces import Lease
from cyme.brokers.schedules.leases import lease_of
from cyme.brokers.task_interfaces import ListenerOf
from cyme.brokers.tasks.broker_clients import ResidentBrokerClients
from cyme.brokers.tasks.gateway import CeleryTaskGateway
from cyme.brokers.tasks.memory_results import MemoryResults
from cyme.brokers.tasks.replies import KeptResults
from cyme.brokers.tasks.routes import direct_route, relayed_route
from cyme.controller.application.known import KnownApplications
from cyme.controller.lookup import Lookup
from cyme.controller.relay import BrokerRelay
from cyme.models.cluster import Membership
from cyme.models.records import Broker
from cyme.peers.peers import Peers
from cyme.watching.queues.monitor import QueuePollers
from cyme.watching.schedules.cluster_lease import ClusterLeases

#: In a cluster of up to this many branches, each polls its workers at the configured interval.
BRANCHES_UNSTRETCHED = 10

#: The period of the search for unused brokers, in seconds.
IDLE_CHECK_PERIOD_S = 1.0


class BrokerParts(Struct, frozen=True, kw_only=True):
    """The parts through which a branch reaches any broker."""

    access_to: AccessTo
    gateway: CeleryTaskGateway  # sends tasks and reads their results
    brokers: Brokers  # polls and commands workers
    event_switch: RabbitEventSwitch
    pollers: QueuePollers  # the monitor of queues fills it
    relay: BrokerRelay
    leases: ClusterLeases  # those of relayed brokers

    def probe_of(self, broker: Broker) -> QueueProbe:
        return self.access_to(broker).probe_of(broker)

    def load_probe_of(self, broker: Broker) -> LoadProbe:
        return self.access_to(broker).load_probe_of(broker)

    def lease_of(self, broker: Broker) -> Lease:
        return self.access_to(broker).lease_of(broker)


def start_brokers(
    base: Base,
    members: Membership,
    peers: Peers,
    applications: KnownApplications,
    serializers: Serializers,
) -> BrokerParts:
    """Start the relay and the gateway, and build the adapters of both ways to a broker."""
    gather_s = WATCHED_BATCH_PAUSE_S if base.settings.watch else EVENT_BATCH_PAUSE_S
    listener_of = partial(CeleryEventListener, base.branch_id, TimeSlices(), gather_s=gather_s)
    # Flower without persistence writes no values of tasks, and these results are such values.
    is_in_memory = base.settings.flower and not base.settings.task_history_days
    results = MemoryResults() if is_in_memory else base.database
    direct = _direct(base, results, serializers.serialize, serializers.decoder_of, listener_of)
    relay = _start_relay(base, peers, applications)
    leases = ClusterLeases(base.directory / MOMENTS_FILE, peers, relay, base.clock)
    leases.load()
    relayed = _relayed(base, relay, leases, listener_of)

    def access_to(broker: Broker) -> BrokerAccess:
        return relayed if broker.kind.is_relayed else direct

    gateway = CeleryTaskGateway(
        base.branch_id,
        results,
        base.clock,
        base.interpreter,
        lambda broker: access_to(broker).route,
        serializers.serialize,
    )
    base.lifetimes.run(gateway)
    brokers = Brokers(
        lambda broker: access_to(broker).control_of(broker),
        base.clock,
        base.journal,
        interval_s=base.settings.sup_interval_s,
        # All workers of a broker receive the polls of each branch.
        stretch=lambda: max(1.0, members.alive() / BRANCHES_UNSTRETCHED),
    )
    leave = PeriodicTask(brokers.leave_idle, period_s=IDLE_CHECK_PERIOD_S, what="leaving brokers")
    base.lifetimes.run(base.dormancy.add(leave, DORMANT_PERIOD_S))
    event_switch = RabbitEventSwitch(
        base.branch_id, base.clock, serializers.serialize, serializers.decoder_of
    )
    if base.settings.watch:
        base.lifetimes.run(event_switch)
    return BrokerParts(
        access_to=access_to,
        gateway=gateway,
        brokers=brokers,
        event_switch=event_switch,
        pollers=QueuePollers(),
        relay=relay,
        leases=leases,
    )


def _direct(
    base: Base,
    results: KeptResults,
    serialize: Serialize,
    decoder_of: DecoderOf,
    listener_of: ListenerOf,
) -> BrokerAccess:
    branch_id = base.branch_id
    probe_of = partial(KombuProbe, branch_id=branch_id)
    batches = Batches()
    return BrokerAccess(
        control_of=partial(
            CeleryControl, branch_id=branch_id, serialize=serialize, decoder_of=decoder_of
        ),
        probe_of=probe_of,
        load_probe_of=partial(CeleryLoadProbe, branch_id, serialize, probe_of),
        listener_of=listener_of,
        lease_of=partial(lease_of, base.settings.cluster, branch_id),
        route=direct_route(branch_id, results, base.clock),
        inspections=CeleryInspections(branch_id, serialize, decoder_of, batches),
        surveys=CelerySurveys(branch_id, serialize, decoder_of, batches),
        limit_reader=KombuLimitReader(branch_id),
    )


def _relayed(
    base: Base, relay: Relay, leases: ClusterLeases, listener_of: Callable[..., Part]
) -> BrokerAccess:
    branch_id = base.branch_id
    probe_of = partial(RelayedProbe, relay=relay)
    return BrokerAccess(
        control_of=partial(RelayedControl, branch_id=branch_id, relay=relay),
        probe_of=probe_of,
        load_probe_of=partial(RelayedLoadProbe, branch_id, probe_of, relay),
        listener_of=partial(listener_of, source_of=partial(files, relay)),
        lease_of=leases.lease_of,
        route=relayed_route(relay, base.clock),
        inspections=RelayedInspections(branch_id, relay),
        surveys=RelayedSurveys(branch_id, relay),
        limit_reader=RelayedLimitReader(relay),
    )


def _start_relay(base: Base, peers: Peers, applications: KnownApplications) -> BrokerRelay:
    """Start the relay, and the parts that tend the local channels."""
    lifetimes = base.lifetimes
    directory = base.directory / CHANNELS_DIR
    channels = ChannelDirectories(directory)
    clients = ResidentBrokerClients(base.interpreter, base.clock)
    lifetimes.at_end(partial(clients.stop, PART_STOP_TIMEOUT_S))
    find = Lookup(
        records=base.records, find_application=applications, default_broker=base.default.broker
    )
    relay = BrokerRelay(
        base.records,
        find,
        peers,
        base.clock,
        applications,
        clients,
        channels,
        LocalMachine(),
    )
    lifetimes.at_end(partial(relay.stop, PART_STOP_TIMEOUT_S))
    lifetimes.run(PeriodicTask(channels.prune, period_s=PRUNE_PERIOD_S, what="pruning files"))
    return relay
