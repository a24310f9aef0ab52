"""Creates the right kind of lease for a broker."""

from __future__ import annotations

from cyme.brokers.schedules.amqp import AmqpLease
from cyme.brokers.schedules.interfaces import Lease
from cyme.brokers.schedules.redis import RedisLease
from cyme.models.broker import RABBITMQ, REDIS
from cyme.models.records import Broker


def lease_of(cluster: str, branch_id: str, broker: Broker) -> Lease:
    """Return a cluster's lease on a broker, not taken yet.

    Raises:
        NotSupported: This kind of broker has no lease.
    """
    key = f"cyme.schedules.{cluster}"
    name = f"cyme-{branch_id}-schedules"
    if broker.kind is RABBITMQ:
        return AmqpLease(broker, name, key)
    if broker.kind is REDIS:
        return RedisLease(broker, name, key)
    raise broker.kind.refusal("Schedules")
