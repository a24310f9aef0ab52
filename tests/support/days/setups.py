"""The workers and the broker of a day."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from tests.support.days.chance import stream

SMALL_PLAN_BYTES = 30 * 2**20
#: Hosts allow a minute or more. A short day has no room for that.
IDLE_LIMIT_S = 6.0
#: A connection without a heartbeat needs a limit beyond the period of a branch's polls. Redis has
#: no heartbeat, and neither has the solo worker of a branch.
POLLED_IDLE_LIMIT_S = 12.0

#: The values of each field with their weights. Small set-ups are the usual ones. Only an override
#: gives a value with the weight 0.
WEIGHTS: Mapping[str, Mapping[Any, float]] = {
    "broker": {
        "redis-7.0": 5,
        "redis-8.8": 5,
        "valkey-9": 7,
        "rabbitmq-3.10": 8.5,
        "rabbitmq-4.2": 8.5,
    },
    "celery": {"5.3": 1, "5.4": 1, "5.5": 2, "5.6": 2, "5.7": 3},
    "pool": {"prefork": 7, "threads": 2, "gevent": 2, "solo": 1, "eventlet": 0},
    "slots": {1: 2, 2: 3, 4: 4, 8: 1},
    "workers": {1: 16, 2: 12, 3: 4, 4: 5, 6: 1, 8: 1},
    "plain_workers": {0: 5, 1: 1},
    "acks_late": {False: 1, True: 1},
    "prefetch_multiplier": {1: 3, 2: 1, 4: 5, 16: 1},
    "queues": {1: 8, 2: 3, 5: 4, 15: 2, 50: 2},
    "priorities": {1: 6, 3: 1, 10: 2},
    "round_trip_s": {0.0: 7, 0.002: 2, 0.08: 1},
    "is_small_plan": {False: 5, True: 1},
    "is_attached": {False: 1, True: 1},
    "is_quiet": {False: 7, True: 1},
    "idle_limit_s": {0.0: 4, IDLE_LIMIT_S: 1},
    "policy": {"none": 5, "reject-publish": 1, "dead-letters": 1, "quorum": 2},
    "permissions": {"all": 10, "celery": 1, "no-events": 1},
    "blocks_commands": {False: 4, True: 1},
    "is_cluster": {False: 5, True: 1},
    "branches": {1: 1, 2: 0},
    "has_sent_events": {False: 1, True: 0},
    "texts": {"usual": 6, "odd": 2, "huge": 1},
    "scenario": {
        "none": 4,
        "add-task": 1,
        "rename-task": 1,
        "remove-task": 1,
        "backend-stall": 1,
        "watched-alarm": 4,  # Few set-ups allow it.
        "gaps": 0,
    },
}

#: The overrides for a day without a host's rules or a scenario, and with usual texts.
UNTROUBLED: Mapping[str, Any] = {
    "is_quiet": False,
    "idle_limit_s": 0.0,
    "policy": "none",
    "permissions": "all",
    "blocks_commands": False,
    "is_cluster": False,
    "texts": "usual",
    "scenario": "none",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Setup:
    """Equal workers that all consume from all queues of one broker."""

    broker: str
    celery: str
    pool: str
    slots: int  # of each worker
    workers: int
    plain_workers: int  # the last so many of the workers have no manager, as during a migration
    acks_late: bool
    prefetch_multiplier: int
    queues: int
    priorities: int
    round_trip_s: float
    is_small_plan: bool  # a hosted Redis with little memory and few connections
    is_attached: bool = False  # the workers attach themselves, and a branch only watches them
    is_quiet: bool = False  # the workers run without heartbeat, gossip and mingle
    idle_limit_s: float = 0.0  # the host closes a connection that is idle for so long; 0 is never
    #: What RabbitMQ applies to all queues. With "quorum", that is the default type of queue.
    policy: str = "none"
    #: The workers' user may use all names, only those of Celery, or not even those of its events.
    permissions: str = "all"
    blocks_commands: bool = False  # Redis refuses the commands that manage it, such as CLIENT
    is_cluster: bool = False  # RabbitMQ has several nodes behind a load balancer
    branches: int = 1
    has_sent_events: bool = False  # the application sets task_send_sent_event
    texts: str = "usual"  # some arguments, results and errors are "odd" or "huge"
    scenario: str = "none"  # a release, a long fault or "gaps", in place of the usual faults

    @property
    def is_amqp(self) -> bool:
        return _is_amqp(self.broker)

    @property
    def all_slots(self) -> int:
        return self.workers * self.slots

    @property
    def managed_workers(self) -> int:
        return self.workers - self.plain_workers

    @property
    def queue_names(self) -> tuple[str, ...]:
        return tuple(f"q{number}" for number in range(self.queues))

    @property
    def small_plan_connections(self) -> int:
        """The connections of a plan that just suffices for plain workers and a sender."""
        return max(20, 5 + self.workers * (8 + 2 * self.slots))


def draw_setup(seed: int, overrides: Mapping[str, Any]) -> Setup:
    """Return the set-up of a seed. Raises ``ValueError`` if the overrides allow none."""
    if unknown := overrides.keys() - WEIGHTS.keys():
        raise ValueError(f"A set-up has no {min(unknown)}. Use one of {', '.join(WEIGHTS)}.")
    fields = {name: stream(seed, name).weighted(each) for name, each in WEIGHTS.items()}
    fields.update(_with_gaps(seed) if overrides.get("scenario") == "gaps" else {})
    fields.update(overrides)
    for name in ("broker", "celery", "pool", "policy", "permissions", "texts", "scenario"):
        if fields[name] not in WEIGHTS[name]:
            raise ValueError(f"The {name} must be one of {', '.join(WEIGHTS[name])}.")
    for name in ("slots", "workers", "queues", "priorities"):
        if fields[name] < 1:
            raise ValueError(f"The number of {name} must be at least 1.")
    if fields["idle_limit_s"] and "is_quiet" not in overrides:
        fields["is_quiet"] = True  # Such hosts advise it, to spare messages and connections.
    is_amqp = _is_amqp(fields["broker"])
    has_heartbeat = is_amqp and (fields["is_attached"] or fields["pool"] != "solo")
    if fields["idle_limit_s"] and not has_heartbeat and "idle_limit_s" not in overrides:
        fields["idle_limit_s"] = POLLED_IDLE_LIMIT_S
    lacks_watch = fields["scenario"] == "watched-alarm" and not (is_amqp and fields["is_attached"])
    may_all_be_plain = fields["scenario"] == "gaps" and fields["is_attached"]
    possible = {
        "slots": 1 if fields["pool"] == "solo" else fields["slots"],
        "plain_workers": min(fields["plain_workers"], fields["workers"] - (not may_all_be_plain)),
        "is_small_plan": fields["is_small_plan"] and not is_amqp,
        # Heartbeats and gossip are events, so plain Celery needs the permission for them.
        "is_quiet": fields["is_quiet"] or fields["permissions"] == "no-events",
        "policy": _possible_policy(fields["policy"], fields["broker"]),
        "blocks_commands": fields["blocks_commands"] and not is_amqp,
        "is_cluster": fields["is_cluster"] and is_amqp,
        "scenario": "none" if lacks_watch else fields["scenario"],
    }
    for name, value in possible.items():
        if overrides.get(name, value) != value:
            raise ValueError(f"The rest of the set-up of seed {seed} needs {name}={value}.")
    return Setup(**fields | possible)


def _with_gaps(seed: int) -> dict[str, Any]:
    """Return a small set-up without a host's rules. Most have a watch, and many plain workers."""
    chance = stream(seed, "set-up with gaps")
    is_attached = chance.happens(0.7)
    return {
        **UNTROUBLED,
        "round_trip_s": 0.0,
        "is_small_plan": False,
        "is_attached": is_attached,
        "workers": chance.weighted({1: 1, 2: 3, 3: 1}),
        "plain_workers": chance.weighted({0: 1, 1: 1, 3: 3}) if is_attached else 0,
        "queues": chance.choice((1, 2, 5)),
        "branches": chance.weighted({1: 2, 2: 1}),
        "has_sent_events": chance.happens(0.5),
    }


def _possible_policy(policy: str, broker: str) -> str:
    lacks_default_type = (policy, broker) == ("quorum", "rabbitmq-3.10")
    return policy if _is_amqp(broker) and not lacks_default_type else "none"


def _is_amqp(broker: str) -> bool:
    return broker.startswith("rabbitmq-")
