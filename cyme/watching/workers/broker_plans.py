"""Derives from the records the apps, queues and workers of each broker."""

from __future__ import annotations

from collections.abc import Mapping, Sequence, Set

from msgspec import Struct, field

from cyme.brokers.keys import NamespaceOf, broker_key, queues_at
from cyme.controller.use_cases import Context
from cyme.models.names import DIRECT_QUEUE_PREFIX
from cyme.models.records import Broker, Instance
from cyme.models.records.tombstones import is_old
from cyme.values import replace


class BrokerPlan(Struct, frozen=True, eq=False):
    """A broker with the apps that share its queues and its remote control.

    Attributes:
        variants: The ways in which those apps reach it, each with its queues; ``broker`` is first.
        queues: The apps that use each queue.
        tasks: The registered tasks of each of those apps.
        instances: The instances on the broker, by node name.
    """

    broker: Broker
    namespace_of: NamespaceOf = str
    variants: dict[Broker, set[str]] = field(default_factory=dict)
    queues: dict[str, set[str]] = field(default_factory=dict)
    tasks: dict[str, Set[str]] = field(default_factory=dict)
    instances: dict[str, Instance] = field(default_factory=dict)

    def is_of(self, broker: Broker) -> bool:
        """Return whether another URL leads to the same queues and workers."""
        return _key(broker, self.namespace_of) == _key(self.broker, self.namespace_of)

    def apps_of(self, queue: str, name: str) -> Set[str]:
        """Return the apps that a task in a queue may belong to; ``queue`` may be unknown."""
        apps = self.queues.get(queue)
        apps_with_task = {app for app in apps or self.tasks if name in self.tasks[app]}
        return apps_with_task or apps or set()

    def with_queues(self, apps_by_queue: Mapping[str, Sequence[str]]) -> BrokerPlan:
        """Return the plan with further queues. Those that it has keep their apps."""
        queues = {name: set(apps) for name, apps in apps_by_queue.items()}
        tasks: dict[str, Set[str]] = {app: frozenset() for apps in queues.values() for app in apps}
        return replace(self, queues=queues | self.queues, tasks=tasks | self.tasks)


def broker_plans(context: Context) -> Sequence[BrokerPlan]:
    """Return a plan for each broker that has a queue or an instance."""
    records = context.records
    namespace_of = context.namespace_of
    brokers, queues_by_access = context.find.brokers_and_queues()
    by_name: Mapping[str, Instance] = {each.name: each for each in records.instances()}
    tasks: Mapping[str, Set[str]] = {
        app.name: frozenset(loaded.tasks)
        for app in records.apps()
        if (loaded := context.find_application(None, app)) is not None
    }
    plans: dict[object, BrokerPlan] = {}
    for access, queues in queues_by_access.items():
        broker = brokers[access]
        plan = plans.setdefault(_key(broker, namespace_of), BrokerPlan(broker, namespace_of))
        users = dict(queues.queues)
        for instance in map(by_name.__getitem__, queues.consumers):
            plan.instances[instance.node] = instance
            users[f"{DIRECT_QUEUE_PREFIX}{instance.name}"] = (instance.app,)
        plan.variants.setdefault(broker, set()).update(users)
        for queue, names in users.items():
            plan.queues.setdefault(queue, set()).update(names)
            plan.tasks.update({name: tasks.get(name, frozenset()) for name in names})
    return list(plans.values())


def is_of_instance(context: Context, node: str) -> bool:
    """Return whether a branch has started the worker of a node name."""
    name, _, branch = node.partition("@")
    record = context.records.instance_or_tombstone(name)
    if record is None or is_old(record, context.clock.wall()):
        return False
    return branch == record.owner or branch in context.members.ids()


def _key(broker: Broker, namespace_of: NamespaceOf) -> object:
    return queues_at(
        (broker_key(broker), broker.options), namespace_of
    ), broker.options.control_exchange
