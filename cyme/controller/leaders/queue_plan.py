"""Finds the queues on each broker, their consumers, and how many messages those took."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from functools import cache

from msgspec import Struct

from cyme.brokers.keys import Access, broker_key, queues_at
from cyme.controller.application.specs import broker_of
from cyme.models.application import FindApplication, no_application
from cyme.models.figures.task_counts import TaskCount
from cyme.models.records import App, AppName, Broker, Instance, Queue
from cyme.models.task_events import TaskEventKind
from cyme.values import replace


class BrokerQueues(Struct, frozen=True, kw_only=True):
    """The queues on one broker.

    Attributes:
        queues: For each queue, the apps that know it; sorted by name.
        consumers: For each instance on the broker the queues that it should consume from.
        broadcasts: Names that stand for a queue in each worker, and for none on the broker.
    """

    queues: Mapping[str, tuple[str, ...]]
    consumers: Mapping[str, frozenset[str]]
    broadcasts: frozenset[str] = frozenset()


class Consumption(Struct, frozen=True):
    """The consumers of a queue, and how many messages they took.

    Attributes:
        taken: How many messages they took since some moment in the past; None if not known.
        unassigned: How many more they took since then whose queue is not known.
        shed: How many events were dropped since then.
    """

    nodes: frozenset[str] = frozenset()
    taken: int | None = None
    unassigned: int = 0
    shed: int = 0

    def taken_since(self, before: Consumption) -> int | None:
        """Return how many messages were taken meanwhile; None if that is not known."""
        if self.taken is None or before.taken is None or self.taken < before.taken:
            return None  # a count that fell was reset
        is_comparable = (self.nodes, self.unassigned) == (before.nodes, before.unassigned)
        return self.taken - before.taken if is_comparable and self.shed == before.shed else None

    def at_most(self) -> Consumption:
        """Return this as if all tasks whose queue is not known had come from this queue."""
        taken = None if self.taken is None else self.taken + self.unassigned
        return Consumption(self.nodes, taken, shed=self.shed)


#: The brokers that the records use, and the queues on each.
BrokersAndQueues = tuple[Mapping[Access, Broker], Mapping[Access, BrokerQueues]]


def queues_by_broker(
    apps: Iterable[App],
    queues: Iterable[Queue],
    instances: Iterable[Instance],
    default: Broker,
    lookup: FindApplication = no_application,
    app_of: Callable[[Instance], App | None] | None = None,
    assumed: Iterable[tuple[AppName, str]] = (),
) -> Mapping[Access, BrokerQueues]:
    """Return the queues of all brokers.

    A queue is on the broker of its app, and on the brokers of the instances that consume from it.
    Queues that an application declares are included, because tasks wait there even without a
    consumer. ``app_of`` is as in ``brokers_in_use``. ``assumed`` has further queues of apps.
    """
    records = {app.name: app for app in apps}
    of_apps = {name: broker_of(None, app, default, lookup) for name, app in records.items()}
    key_of = cache(broker_key)  # many records name the same few brokers

    def access(broker: Broker) -> Access:
        return key_of(broker), broker.options

    apps_by_queue: dict[Access, dict[str, set[str]]] = {}
    consumers: dict[Access, dict[str, frozenset[str]]] = {}
    declared: list[tuple[AppName, str]] = [(queue.app, queue.name) for queue in queues]
    declared += assumed
    broadcasts: defaultdict[Access, set[str]] = defaultdict(set)
    for app in records.values():
        if (loaded := lookup(None, app)) is not None:
            declared += [(app.name, queue.name) for queue in loaded.queues]
            names = {queue.name for queue in loaded.queues if queue.is_broadcast}
            broadcasts[access(of_apps[app.name])] |= names
    for app_name, queue_name in declared:
        key = access(of_apps.get(app_name, default))
        apps_by_queue.setdefault(key, {}).setdefault(queue_name, set()).add(app_name)
    for instance in instances:
        its = app_of(instance) if app_of else records.get(instance.app)
        key = access(broker_of(instance, its, default, lookup))
        consumed: Sequence[str] = instance.queues
        if not consumed and (loaded := lookup(instance, its)):
            consumed = loaded.consumed  # a worker without explicit queues consumes from these
        consumers.setdefault(key, {})[instance.name] = frozenset(consumed)
        for name in consumed:
            apps_by_queue.setdefault(key, {}).setdefault(name, set()).add(instance.app)
    return {
        key: BrokerQueues(
            queues={
                name: tuple(sorted(apps))
                for name, apps in sorted(apps_by_queue.get(key, {}).items())
            },
            consumers=consumers.get(key, {}),
            broadcasts=frozenset(broadcasts[key]),
        )
        for key in {**apps_by_queue, **consumers}  # an instance may have only its direct queue
    }


def with_all_consumers(
    plans: Mapping[Access, BrokerQueues], namespace_of: Callable[[str], str] = str
) -> Mapping[Access, BrokerQueues]:
    """Return plans with all consumers of the same queues, however they reach the broker."""
    consumers: defaultdict[tuple[str, str], dict[str, frozenset[str]]] = defaultdict(dict)
    for access, plan in plans.items():
        consumers[queues_at(access, namespace_of)].update(plan.consumers)
    return {
        access: replace(plan, consumers=consumers[queues_at(access, namespace_of)])
        for access, plan in plans.items()
    }


def consumption_of(
    queues: Iterable[str],
    consumers: Mapping[str, frozenset[str]],
    counts: Sequence[TaskCount],
    unplaced: Mapping[str, int],
    heard: Collection[str],
) -> Mapping[str, Consumption]:
    """Return the consumers of queues and how many tasks they took, according to their events.

    A worker that lacks the addition ``event-details`` does not report the queue of a task. The
    queue is then known if the sender reported it, or if the worker has only one shared queue.

    Args:
        consumers: The queues of each worker, by its node name.
        unplaced: For each worker, the recently received tasks whose queue is not reported yet.
    """
    received: Counter[tuple[str, str]] = Counter()
    for row in counts:
        if row.kind is TaskEventKind.RECEIVED:
            received[row.worker, row.queue] += row.count
    consuming: dict[str, list[str]] = {queue: [] for queue in queues}
    for node, names in consumers.items():
        for name in names & consuming.keys():
            consuming[name].append(node)
    consumption_by_queue = {}
    for queue, nodes in consuming.items():
        taken = sum(received[node, queue] for node in nodes)
        unassigned = 0
        for node in nodes:
            if len(consumers[node]) == 1:
                taken += received[node, ""] + unplaced.get(node, 0)
            else:
                unassigned += received[node, ""]
        is_known = all(node in heard for node in nodes)
        consumption_by_queue[queue] = Consumption(
            frozenset(nodes), taken if is_known else None, unassigned
        )
    return consumption_by_queue
