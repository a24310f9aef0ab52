"""Builds the relay, through which a branch uses the brokers that it does not open."""

from __future__ import annotations

from functools import partial

from cyme.application.known import KnownApplications
from cyme.branch.base import Base
from cyme.branch.cluster_setup import ClusterSetup
from cyme.branch.directory import CHANNELS_DIR
from cyme.branch.shutdown_stack import PART_STOP_TIMEOUT_S
from cyme.brokers.control.channels import PRUNE_PERIOD_S, ChannelDirectories
from cyme.brokers.control.returns import MessageReturns
from cyme.brokers.relay import Relay
from cyme.brokers.tasks.broker_clients import ResidentBrokerClients
from cyme.controller.lookup import Lookup
from cyme.controller.relay import BrokerRelay
from cyme.greenlets.periodic_task import PeriodicTask
from cyme.supervisor.celery_multi.machine import LocalMachine


def start_relay(base: Base, cluster: ClusterSetup, known: KnownApplications) -> Relay:
    """Start the relay, and the parts that tend the local channels."""
    lifetimes, directory = base.lifetimes, base.directory / CHANNELS_DIR
    channels = ChannelDirectories(directory)
    clients = ResidentBrokerClients(base.interpreter, base.clock)
    lifetimes.at_end(partial(clients.stop, PART_STOP_TIMEOUT_S))
    find = Lookup(records=base.records, default_broker=base.default.broker)
    relay = BrokerRelay(
        base.records, find, cluster.peers, base.clock, known, clients, channels, LocalMachine()
    )
    lifetimes.at_end(partial(relay.stop, PART_STOP_TIMEOUT_S))
    lifetimes.run(PeriodicTask(channels.prune, period_s=PRUNE_PERIOD_S, what="pruning files"))
    lifetimes.run(MessageReturns(directory, relay, find.brokers_in_use))
    return relay
