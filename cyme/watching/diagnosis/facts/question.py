"""A question about one broker, or about some of its queues."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence

from msgspec import Struct, field

from cyme.brokers.keys import channel_name, queues_at
from cyme.controller.leaders.queue_plan import BrokerQueues
from cyme.models.names import direct_queue
from cyme.models.records import Broker
from cyme.values import replace
from cyme.watching.attempts.seen_task import SeenTask


class Asked(Struct, frozen=True, kw_only=True):
    """A question about one broker.

    Attributes:
        there: The queues on the broker, and the instances that consume from them.
        queues: The queues that the question is about; None for all.
        instances: The instances or watched workers that it names.
        watched: The queues of each watched worker, by its node name.
        consumed_at: The workers that consume from queues of those names on other brokers.
        is_thorough: Whether names of queues and other virtual hosts are tried anew. RabbitMQ logs
            each miss, so the background diagnosis seldom does.
    """

    key: str
    broker: Broker
    there: BrokerQueues
    queues: frozenset[str] | None = None
    instances: tuple[str, ...] = ()
    consumed_at: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    watched: Mapping[str, frozenset[str]] = field(default_factory=dict)
    is_thorough: bool = True

    @property
    def scope(self) -> str:
        """The key of the queues that are diagnosed together. A relayed app has its own."""
        return channel_name(self.broker) if self.broker.kind.is_per_app else self.key

    @property
    def place(self) -> object:
        """Equal for the questions of apps that reach the same queues."""
        return queues_at((self.key, self.broker.options))

    def may_concern(self, app: str | None) -> bool:
        """Return whether an app may use these queues; true if the app is not known."""
        return not app or self.broker.options.app in {"", app}

    def task_filter(self, app_of: Callable[[SeenTask], str]) -> Callable[[SeenTask], bool]:
        """Return the same test for tasks. It looks for their apps only if the queues have one."""
        if not self.broker.options.app:
            return lambda _task: True
        return lambda task: self.may_concern(app_of(task))

    @property
    def is_about_all(self) -> bool:
        """Whether the question includes every queue on the broker."""
        return self.queues is None or self.queues >= self.there.queues.keys()

    @property
    def apps(self) -> frozenset[str]:
        return frozenset(app for names in self.there.queues.values() for app in names)

    def name_of(self, node: str) -> str:
        """Return the name of a node's instance, or the node name of a watched worker."""
        return node if node in self.watched else node.partition("@")[0]

    def queue_of(self, node: str, queue: str) -> str:
        """Return the queue of a task. A plain worker does not report it, but may have only one."""
        own = () if queue else self.watched.get(node, ())
        return next(iter(own)) if len(own) == 1 else queue

    def consumed_by(self, instance: str) -> frozenset[str]:
        """Return the queues of a watched worker, or of an instance with its direct queue."""
        if instance in self.watched:
            return self.watched[instance]
        return self.there.consumers.get(instance, frozenset()) | {direct_queue(instance)}

    def concerns(self, instance: str) -> bool:
        """Return whether an instance should consume from a queue that the question is about."""
        return self.queues is None or self.includes_any(self.consumed_by(instance))

    def concerns_task(self, instance: str, queue: str) -> bool:
        """Return whether a task concerns the question: by its queue, or else by its instance."""
        return self.includes_any([queue]) if queue else self.concerns(instance)

    def includes_any(self, queues: Iterable[str]) -> bool:
        """Return whether the question is about all queues, or about one of these."""
        return self.queues is None or not self.queues.isdisjoint(queues)


def joined(parts: Sequence[Asked]) -> Asked:
    """Return one question for apps that reach the same queues with different options."""
    apps: dict[str, set[str]] = {}
    for each in parts:
        for queue, names in each.there.queues.items():
            apps.setdefault(queue, set()).update(names)
    consumers = {name: nodes for each in parts for name, nodes in each.there.consumers.items()}
    asked = [each.queues for each in parts if each.queues is not None]
    return replace(
        parts[0],
        there=BrokerQueues(
            queues={queue: tuple(sorted(names)) for queue, names in apps.items()},
            consumers=consumers,
        ),
        queues=frozenset().union(*asked) if asked else None,
        instances=tuple(name for each in parts for name in each.instances),
        consumed_at={queue: at for each in parts for queue, at in each.consumed_at.items()},
    )
