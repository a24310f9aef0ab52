"""Fake worker surveys and a fake queue browser, whose answers a test sets."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence, Set
from contextlib import contextmanager

from cyme.brokers.surveys import EVERY_MESSAGE, AlarmFollower, Needed, Peek
from cyme.errors import CymeError
from cyme.models.open_tasks import CancelOutcome, Holdings, OpenTask
from cyme.models.records import Broker
from cyme.models.releases.outlines import HeldCall, Outline
from cyme.models.running_workers import MailboxName, Namesakes, RollCall, WorkerProfile
from cyme.models.tasks import WaitingTask


class FakeEventSwitch:
    """The ``EventSwitch`` port. Its attributes have what it was told, and who refuses."""

    def __init__(self) -> None:
        self.turns = 0
        self.refusing: set[str] = set()
        self.ages_s: dict[str, float] = {}
        self.namesakes: dict[str, int] = {}
        self.followers: list[AlarmFollower] = []

    def turn_on(self, broker: Broker) -> None:
        self.turns += 1

    def refuses(self, node: str) -> bool:
        return node in self.refusing

    def note_age(self, node: str, age_s: float) -> None:
        self.ages_s[node] = age_s

    def note_namesakes(self, node: str, workers: int) -> None:
        self.namesakes[node] = workers

    def follow(self, follower: AlarmFollower) -> None:
        self.followers.append(follower)


class FakeSurveys:
    """The ``WorkerSurveys`` port.

    Attributes:
        workers: The workers that answer, by node name.
        others: The further workers that answer under those names.
        silent: The workers that have a connection and do not answer.
        held: The tasks of the workers that list them, by node name.
        outlined: Their outlines, and ``calls`` their waiting calls. A node name is also the id.
        cancel_outcomes: Their answers after a cancel; by default no task had begun.
        rejected_ids: The failed tasks that the broker will deliver again.
        pings: How often all workers were pinged.
        enablings: How many roll calls have switched their events on.
        mailboxes: Where else workers listen.
        queues: The queues that the broker names by itself.
        passing: The queues that messages keep passing through.
        delivered: How many messages the server has delivered; None if it does not show that.
    """

    def __init__(self) -> None:
        self.workers: dict[str, WorkerProfile] = {}
        self.others: dict[str, list[WorkerProfile]] = {}
        self.silent: set[str] = set()
        self.held: dict[str, Holdings] = {}
        self.outlined: dict[str, Outline] = {}
        self.calls: dict[str, list[HeldCall]] = {}
        self.cancel_outcomes: dict[str, CancelOutcome] = {}
        self.rejected_ids: set[str] = set()
        self.pings = 0
        self.enablings = 0
        self.mailboxes: list[MailboxName] = []
        self.queues: set[str] = set()
        self.passing: set[str] = set()
        self.delivered: int | None = None
        self._followed: Set[str] = set()

    def nodes(self, broker: Broker, *, wait_s: float) -> frozenset[str]:
        self.pings += 1
        return frozenset(self.workers)

    def roll_call(self, broker: Broker, *, enables_events: bool, wait_s: float) -> RollCall:
        self.enablings += enables_events
        return RollCall(self.nodes(broker, wait_s=wait_s), frozenset(self.others))

    def other_mailboxes(self, broker: Broker) -> Sequence[MailboxName]:
        return self.mailboxes

    def named_queues(self, broker: Broker) -> Set[str]:
        return self.queues

    def connected(self, broker: Broker, nodes: Sequence[str], *, others: int) -> Set[str] | None:
        return self.silent & set(nodes)

    def passed(self, broker: Broker, queues: Set[str]) -> Set[str] | None:
        followed = self._followed
        self._followed = queues
        if not followed:
            return None
        return followed if self.passing & set(followed) else set()

    def deliveries(self, broker: Broker) -> int | None:
        return self.delivered

    def profiles(
        self, broker: Broker, nodes: Sequence[str], *, timeout_s: float
    ) -> Mapping[str, WorkerProfile]:
        return {node: self.workers[node] for node in nodes if node in self.workers}

    def namesakes(
        self, broker: Broker, nodes: Sequence[str], *, timeout_s: float
    ) -> Mapping[str, Namesakes]:
        answers = self.profiles(broker, nodes, timeout_s=timeout_s).items()
        return {node: Namesakes([each, *self.others.get(node, ())]) for node, each in answers}

    def outlines(
        self, broker: Broker, nodes: Sequence[str], *, timeout_s: float
    ) -> Mapping[str, Outline]:
        return {node: self.outlined[node] for node in nodes if node in self.outlined}

    def held_calls(
        self, broker: Broker, nodes: Sequence[str], tasks: Set[str], *, timeout_s: float
    ) -> Mapping[str, Sequence[HeldCall]]:
        held = {node: self.calls[node] for node in nodes if node in self.calls}
        return {node: [it for it in calls if it.task in tasks] for node, calls in held.items()}

    def holdings(
        self,
        broker: Broker,
        nodes: Sequence[str],
        *,
        plain: Set[str] = frozenset(),
        timeout_s: float,
    ) -> Mapping[str, Holdings]:
        return {node: self.held[node] for node in nodes if node in self.held}

    def outcomes(
        self, broker: Broker, nodes: Sequence[str], since_s: float, *, timeout_s: float
    ) -> Mapping[str, CancelOutcome]:
        return {node: self.cancel_outcomes.get(node, CancelOutcome()) for node in nodes}

    def rejected(self, broker: Broker, *, timeout_s: float) -> Set[str]:
        return self.rejected_ids


class FakeBrowser:
    """The ``QueueBrowser`` port.

    Attributes:
        tasks: The tasks in all queues.
        must_take: Whether it shows them only to a consumer, as RabbitMQ does.
        unreadable: The queues that it never reads, each with the reason.
        taken: How often messages were taken.
        needed: What the latest pass was asked for.
        failure: Raised instead of a pass, unless it is None.
    """

    def __init__(self) -> None:
        self.tasks: list[OpenTask] = []
        self.must_take = False
        self.unreadable: dict[str, str] = {}
        self.taken = 0
        self.needed = EVERY_MESSAGE
        self.failure: CymeError | None = None

    @contextmanager
    def browse(
        self,
        broker: Broker,
        queues: Collection[str],
        *,
        may_take: bool,
        timeout_s: float,
        needed: Needed = EVERY_MESSAGE,
    ) -> Iterator[FakePass]:
        if self.failure is not None:
            raise self.failure
        self.taken += self.must_take and may_take
        self.needed = needed
        tasks = [
            each
            for each in self.tasks
            if each.queue in queues
            if self.must_take or needed.has_name(each.name, each.shadow) or needed.has_id(each.uuid)
        ]
        is_shown = may_take or not self.must_take
        unreadable = {name: why for name, why in self.unreadable.items() if name in queues}
        yield FakePass(
            tasks,
            is_shown=is_shown,
            shows_taken=not self.must_take,
            unreadable=unreadable,
            first=None if self.must_take else needed.first,
        )

    def peek(self, broker: Broker, queues: Sequence[str], count: int, *, timeout_s: float) -> Peek:
        with self.browse(broker, queues, may_take=True, timeout_s=timeout_s) as waiting:
            read = list(waiting)
        tasks = {
            queue: [WaitingTask(uuid=it.uuid, name=it.name) for it in read if it.queue == queue]
            for queue in queues
        }
        return Peek({queue: each[:count] for queue, each in tasks.items()}, self.unreadable)


class FakePass:
    """The ``QueuePass`` port; made by ``FakeBrowser``."""

    def __init__(
        self,
        tasks: Sequence[OpenTask],
        *,
        is_shown: bool,
        shows_taken: bool,
        unreadable: Mapping[str, str] | None = None,
        first: int | None = None,
    ) -> None:
        self.unreadable: Mapping[str, str] = unreadable or {}
        shown = [each for each in tasks if is_shown and each.queue not in self.unreadable]
        self._tasks = shown[:first]
        self.unread: Mapping[str, int] = Counter(each.queue for each in tasks) - Counter(
            each.queue for each in self._tasks
        )
        self.shows_taken = shows_taken

    def __iter__(self) -> Iterator[OpenTask]:
        return iter(self._tasks)
