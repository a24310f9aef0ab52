"""The model of a running worker, whoever has started it. An instance is the wish for one."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence, Set
from enum import StrEnum
from functools import partial
from typing import Final, NamedTuple

from msgspec import Struct, field

from cyme.base.text.words import counted, first_few
from cyme.models.groups import LAST_WORKERS_MAX, Group, sorted_queues
from cyme.models.inspection import HeldTask, OwnCount
from cyme.models.names import WATCHED_APP
from cyme.models.pools import pool_named
from cyme.models.task_events import REFUSALS
from cyme.values import replace
from cyme.worker_protocol.additions import LIMITS_ADDITION, PAUSE_ADDITION, RULES_ADDITION

#: A sentence names at most this many tasks or queues.
NAMED_MAX: Final = 5
_named = partial(first_few, most=NAMED_MAX)

RELEASE_CHARS_MAX: Final = 200

#: A list of workers has this many running tasks of each.
RUNNING_MAX: Final = 8


def release_name(announced: str) -> str:
    """Return a name that a worker announces, such as its release, as Cyme stores and shows it."""
    name = announced[:RELEASE_CHARS_MAX]
    return (name if name.isprintable() else "".join(filter(str.isprintable, name))).strip()


class Presence(StrEnum):
    """Whether a worker answers, only sends events or keeps its connection, or has ended."""

    RUNNING = "running"
    SILENT = "silent"
    GONE = "gone"


class Ability(StrEnum):
    """What Cyme can do with a worker, beyond monitoring it and cancelling its tasks."""

    LIMITS = "limits"
    RETRIES = "retries"  # it keeps the messages of its failed tasks
    STACKS = "stacks"
    COMMANDS = "commands"  # Celery's commands; a supervisor would undo their effects
    LOGS = "logs"
    RESTARTS = "restarts"  # and so also deploys, moves and scaling


_ABILITIES_OF_ADDITIONS: Final = {
    LIMITS_ADDITION: Ability.LIMITS,
    "failed-tasks": Ability.RETRIES,
    "stacks": Ability.STACKS,
}


class RollCall(Struct, frozen=True):
    """The node names that have answered a command to all, and those that several workers use."""

    nodes: frozenset[str]
    shared: frozenset[str] = frozenset()
    refusing: frozenset[str] = frozenset()  # those that have answered with an error


class Announcement(Struct, frozen=True):
    """What a worker with Cyme's additions reports about itself. A plain worker has none of it."""

    app: str = ""
    release: str = ""
    additions: frozenset[str] = frozenset()
    celery: str = ""
    group: str = ""
    pauses_tasks: bool = False  # only a branch of 0.7 reads it
    identity: str = ""  # as its events state it


class WorkerProfile(Struct, frozen=True, kw_only=True):
    """A worker's answers about itself; None is a figure that it does not report."""

    queues: tuple[str, ...] = ()
    registered: tuple[str, ...] = ()
    slots: int | None = None
    pid: int | None = None
    uptime_s: float | None = None
    taken: int | None = None  # tasks that it has begun since it started
    running: tuple[HeldTask, ...] | None = None
    lasting_queues: tuple[str, ...] = ()
    pool: str = ""  # the module of its pool, such as "solo" or "thread"
    announcement: Announcement = Announcement()
    missing_additions: tuple[str, ...] = ()  # those that it should have, and has not installed
    broker_faults: Mapping[str, str] = field(default_factory=dict)  # as in ``WorkerAnswer``
    own_count: OwnCount | None = None
    paused_queues: tuple[str, ...] = ()  # those of its queues that a pause keeps it from
    published_queues: tuple[str, ...] = ()  # those whose tasks reach only a consumer that listens
    acks_late: Mapping[str, bool] = field(default_factory=dict)  # by the names of its tasks
    has_broadcast: bool = False  # whether one of its queues has a fanout exchange


class Namesakes(NamedTuple):
    """The workers of one node name: what each answers to ``stats``, and how many listen."""

    profiles: Sequence[WorkerProfile] = ()
    listeners: int | None = None  # None if the broker does not count them by name


class Deliveries(NamedTuple):
    """How many more messages a server has delivered until a moment than workers have reported."""

    at: float
    surplus: int


class QueueTraces(NamedTuple):
    """The traces of messages that plain workers have taken without an event.

    Attributes:
        vanished: By queue, the surveys that found messages vanished since its workers last worked.
        unvisited: The queues of idle workers that no message has reached between the last surveys.
        deliveries: The counts of the broker at the last surveys, the latest last.
    """

    vanished: Mapping[str, tuple[float, ...]] = {}
    unvisited: Set[str] = frozenset()
    deliveries: tuple[Deliveries, ...] = ()


class Life(Struct, frozen=True):
    """The first and the last sign of one process, in seconds since 1970 UTC."""

    began_at: float
    ended_at: float


class RunningWorker(Struct, frozen=True, kw_only=True):
    """One run of a worker's process at one broker. It may have ended lately.

    Moments are seconds since 1970 UTC.

    Attributes:
        node: Its node name. That is a label, which other workers may share.
        id: Tells it from the other workers of its broker.
        app: The app that it belongs to; empty if that is not known.
        group: The name of its group; empty if its queues are not known.
        release: The name that it announces, or the number of the deploy that it runs.
        instance: The instance that it runs for, on ``branch``; None if no branch has started it.
        broker: The URL of its broker, with the password masked.
        apps: The apps whose queues it consumes from; ``shared_queues`` are those queues.
        missing_tasks: Tasks of those apps that it has not registered.
        failures: How many tasks failed on it, by exception class, according to its events.
        sends_events: Whether it sends task events; None until it has run a task.
        seen_at: When it last answered or sent an event.
        is_watched: Whether a branch watches it (``--watch``), so that it is an ordinary worker.
        busy: How many tasks it runs; ``running`` has the oldest of them.
        lasting_queues: Its queues that outlive it, so neither broadcasts nor its direct queue.
        load: The load averages of its machine over 1, 5 and 15 minutes, from its heartbeat.
        is_unasked: Whether the application that has to serialize the question is still loading.
        announced_app: Its ``CYME_APP``; ``additions`` are those that it announces.
        expected_app: Its app, if the worker reads the limits of another one.
        celery: The version of its Celery; empty if it reports none, or has ended.
        began_at: When it last came online.
        may_be_older: Whether ``began_at`` is only the moment when Cyme first heard it.
        is_identified: Whether it states its identity, and so also its app, group and release.
        asked_at: When the last survey began that it has answered; None if it has answered none.
        is_heard: Whether its task events arrive.
        active: How many tasks it runs by its events; None unless those still arrive.
        is_quiet: Whether only its connection can show that it still runs.
        left_at: When it announced its shutdown; it may finish tasks after that.
        is_lost: Whether it has ended without a shutdown, or cannot reach the broker.
        processes: The lives that its uptimes have shown, the latest last. It has several only if
            containers have followed each other under one name and pid, and stated no identity.
        deaths: Those of its lives that have ended without a shutdown.
        mixed_at: When such containers last ran two releases side by side; None if they have not.
        broker_faults: The additions that fail at the broker, as in ``WorkerAnswer``.
        failed_earlier: How many failed tasks in ``failures`` earlier workers of its name have run.
        unfinished: In a list, how many tasks it may still run after it has announced its shutdown.
    """

    node: str
    broker: str = ""
    state: Presence = Presence.GONE
    seen_at: float = 0.0
    queues: tuple[str, ...] = ()
    apps: tuple[str, ...] = ()
    shared_queues: tuple[str, ...] = ()
    missing_tasks: tuple[str, ...] = ()
    failures: Mapping[str, int] = field(default_factory=dict)
    sends_events: bool | None = None
    slots: int | None = None
    pid: int | None = None
    uptime_s: float | None = None
    taken: int | None = None
    is_watched: bool = False
    busy: int | None = None
    running: tuple[HeldTask, ...] = ()
    lasting_queues: tuple[str, ...] = ()
    load: tuple[float, ...] = ()
    is_unasked: bool = False
    announced_app: str = ""
    additions: tuple[str, ...] = ()
    announced_release: str = ""
    missing_additions: tuple[str, ...] = ()
    expected_app: str = ""
    celery: str = ""
    app: str = ""
    group: str = ""
    release: str = ""
    pool: str = ""
    began_at: float | None = None
    may_be_older: bool = False
    instance: str | None = None
    branch: str | None = None
    id: str = ""
    is_identified: bool = False
    asked_at: float | None = None
    is_heard: bool = False
    active: int | None = None
    is_quiet: bool = False
    left_at: float | None = None
    is_lost: bool = False
    processes: tuple[Life, ...] = ()
    deaths: tuple[Life, ...] = ()
    mixed_at: float | None = None
    registered: tuple[str, ...] = ()
    paused_queues: tuple[str, ...] = ()
    published_queues: tuple[str, ...] = ()
    broker_faults: Mapping[str, str] = field(default_factory=dict)
    pauses_tasks: bool = False  # only a branch of 0.7 reads it
    failed_earlier: int = 0
    unfinished: int = 0

    def in_brief(self) -> RunningWorker:
        """Return the worker as a list has it, without what only its event leader needs."""
        brief = replace(
            self, running=self.running[:RUNNING_MAX], registered=(), processes=(), deaths=()
        )
        if self.runs:
            return brief
        return RunningWorker(
            node=self.node,
            id=self.id,
            broker=self.broker,
            seen_at=self.seen_at,
            began_at=self.began_at,
            app=self.app,
            group=self.group,
            release=self.release,
            failures=self.failures,
            failed_earlier=self.failed_earlier,
            sends_events=self.sends_events,
            is_watched=self.is_watched,
            is_identified=self.is_identified,
        )

    @property
    def name(self) -> str:
        """The name that a user knows it by: that of its instance, or else its node name."""
        return self.instance or self.node

    @property
    def runs(self) -> bool:
        return self.state is not Presence.GONE

    @property
    def is_online(self) -> bool:
        """Whether it answers or sends events; either may be switched off."""
        return self.answers or (self.runs and self.active is not None)

    @property
    def has_answered(self) -> bool:
        return self.asked_at is not None

    @property
    def is_solo(self) -> bool:
        return self.pool == "solo"

    @property
    def online_since(self) -> float:
        return self.seen_at if self.began_at is None else self.began_at

    @property
    def started_at(self) -> float:
        """When its process started. Only an uptime shows a start before this branch listened."""
        has_uptime = self.processes and self.processes[-1].ended_at >= self.online_since
        return self.processes[-1].began_at if has_uptime else self.online_since

    @property
    def ended_at(self) -> float | None:
        return None if self.runs else self.seen_at

    @property
    def was_missed(self) -> bool:
        """Whether it has stated who it is, and has shut down before any survey, as a Job may."""
        return self.is_identified and not (self.runs or self.is_lost or self.has_answered)

    @property
    def is_supervised(self) -> bool:
        """Whether a branch polls it, and starts it again when it ends."""
        return self.instance is not None

    @property
    def can_terminate(self) -> bool:
        """Whether its pool can end a single task."""
        return pool_named(self.pool).can_terminate

    @property
    def abilities(self) -> tuple[Ability, ...]:
        abilities = [it for name, it in _ABILITIES_OF_ADDITIONS.items() if name in self.additions]
        if self.is_supervised:
            abilities += [Ability.LOGS, Ability.RESTARTS]
        elif self.is_watched:
            abilities.append(Ability.COMMANDS)
        return tuple(abilities)

    def can(self, ability: Ability) -> bool:
        return ability in self.abilities

    @property
    def answers(self) -> bool:
        return self.state is Presence.RUNNING

    @property
    def is_attached(self) -> bool:
        """Whether it has more than the one addition of ``cyme.inside.keep_failed_tasks``."""
        additions = {*self.additions, *self.missing_additions}
        return not self.is_supervised and (self.is_identified or bool(additions - {"failed-tasks"}))

    def may_serve_limits(self, app: str, queue: str) -> bool:
        """Return whether it may take the tasks of a queue that wait for a limit of an app."""
        if not self.queues:
            return self.is_watched and self.state is Presence.SILENT  # it has never answered
        return queue in self.queues and not why_unlimited(app, self)

    @property
    def discarded(self) -> int:
        """How many messages it discarded because it could not run them."""
        return sum(count for name, count in self.failures.items() if name in REFUSALS)

    @property
    def failed(self) -> int:
        """How many tasks it ran that failed."""
        return failed_in(self.failures) - self.failed_earlier

    @property
    def _silence(self) -> str:
        if self.is_unasked:
            return "Cyme has not asked it, because its application is still loading."
        if not self.queues:
            return "It does not answer, so its queues are not known."
        return "It does not answer."

    @property
    def problems(self) -> tuple[str, ...]:
        """Its problems, one sentence each, the most serious first."""
        by_count = sorted(self.failures, key=lambda name: -self.failures[name])
        refusals = [name for name in by_count if name in REFUSALS]
        errors = [name for name in by_count if name not in REFUSALS]
        sentences = []
        if self.unfinished:
            tasks = counted(self.unfinished, "task")
            sentences.append(f"It has begun to shut down, and has not reported the end of {tasks}.")
        if refusals:
            messages = counted(self.discarded, "message")
            sentences.append(f"It discarded {messages} ({_named(refusals)}).")
        if self.missing_tasks:
            sentences.append(
                f"It consumes from {_named(self.shared_queues)} and discards the tasks that it "
                f"has not registered: {_named(self.missing_tasks)}."
            )
        if errors and not self.is_watched:
            failed = f"{counted(self.failed, 'task')} failed on it"
            if self.failed_earlier:
                failed += f", and {self.failed_earlier} on earlier workers of its name"
            sentences.append(f"{failed} ({_named(errors)}).")
        if self.state is Presence.SILENT:
            sentences.append(self._silence)
        if self.missing_additions:
            sentences.append(f"It lacks the addition {_named(self.missing_additions)}.")
        if self.expected_app:
            sentences.append(
                f"Its CYME_APP is not {self.expected_app}, so it ignores the limits of that app."
            )
        if self.shared_queues and self.sends_events is False:
            sentences.append(
                "It sends no task events, so its tasks and their failures are missing from the "
                "task list."
            )
        return tuple(sentences)


def failed_in(failures: Mapping[str, int]) -> int:
    """Count the tasks that ran and failed, among failures by the class of their exception."""
    return sum(count for name, count in failures.items() if name not in REFUSALS)


def groups_of(workers: Iterable[RunningWorker], now: float) -> dict[str, Group]:
    """Return the groups that the running or missed workers of one app form, by their names."""
    members: dict[str, list[RunningWorker]] = {}
    for worker in sorted(workers, key=lambda each: each.began_at or 0.0):
        if worker.group and (worker.runs or worker.was_missed):
            members.setdefault(worker.group, []).append(worker)
    return {name: _group(oldest_first, now) for name, oldest_first in members.items()}


def _group(oldest_first: list[RunningWorker], now: float) -> Group:
    newest = oldest_first[-1]
    return Group(
        name=newest.group,
        queues=sorted_queues(newest.lasting_queues or newest.shared_queues),
        pool=newest.pool,
        slots=newest.slots,
        release=newest.release,
        last_workers=tuple(each.node for each in oldest_first[-LAST_WORKERS_MAX:]),
        seen_at=now,
    )


class MailboxName(NamedTuple):
    """The settings that decide where workers listen for commands."""

    key_prefix: str
    exchange: str


def reads_pauses(app: str, worker: RunningWorker) -> bool:
    """Return whether a worker follows the pauses of an app by itself, also while no branch runs."""
    has_additions = {PAUSE_ADDITION, RULES_ADDITION}.issubset(worker.additions)
    return has_additions and (worker.announced_app or WATCHED_APP) == app


def why_unlimited(app: str, worker: RunningWorker) -> str:
    """Return why a worker ignores the limits of an app; empty if it follows them."""
    if not worker.can(Ability.LIMITS):
        return (
            "it needs Cyme's addition for limits. 'import cyme_worker.attach' gives that to a "
            "worker, and 'cyme adopt' replaces a worker with an instance."
        )
    if RULES_ADDITION not in worker.additions:
        return "the addition that reads it at the broker does not work. See the worker's log."
    if (worker.announced_app or WATCHED_APP) != app:
        return f"CYME_APP is {worker.announced_app or 'not set'} there. Set it to {app}."
    return ""
