"""Creates the right kind of lease for a broker."""

from __future__ import annotations

from cyme.brokers.connection.connections import AMQP_SCHEMES, REDIS_SCHEMES
from cyme.brokers.schedules.amqp import AmqpLease
from cyme.brokers.schedules.interfaces import Lease
from cyme.brokers.schedules.redis import RedisLease
from cyme.errors import NotSupported
from cyme.models.records import Broker


def lease_of(cluster: str, branch_id: str, broker: Broker) -> Lease:
    """Return a cluster's lease on a broker, not taken yet.

    Raises:
        NotSupported: This kind of broker has no lease.
    """
    place, name = f"cyme.schedules.{cluster}", f"cyme-{branch_id}-schedules"
    if broker.scheme in AMQP_SCHEMES:
        return AmqpLease(broker, name, place)
    if broker.scheme in REDIS_SCHEMES:
        return RedisLease(broker, name, place)
    raise NotSupported(
        f"Schedules need RabbitMQ, Redis or Valkey. {broker.scheme}:// has no lease to ensure "
        "that only one branch sends each run."
    )
