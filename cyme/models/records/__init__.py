"""The records that Cyme keeps: apps, brokers, instances, queues, schedules, releases and policies.

Records are frozen, comparable values that do no I/O. A change is a new record with a higher
version. A deleted record stays as a tombstone, so that a returning branch cannot bring it back.

``cyme.models.records.merging`` decides between two versions of a record.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import MISSING, dataclass, field
from enum import StrEnum
from typing import NamedTuple, NewType

from cyme.models.broker import PLAIN as PLAIN
from cyme.models.broker import Broker as Broker
from cyme.models.broker import BrokerOptions as BrokerOptions
from cyme.models.bundles import Shipment
from cyme.models.fields import Effect, Kind, Parameter, declared, parameters_of
from cyme.models.names import node_name
from cyme.models.unknown import UnknownFields, unknown_fields
from cyme.models.worker_spec import DEFAULT_SPEC as DEFAULT_SPEC
from cyme.models.worker_spec import WORK
from cyme.models.worker_spec import WorkerSpec as WorkerSpec
from cyme.models.worker_spec import env_map as env_map

AppName = NewType("AppName", str)
InstanceName = NewType("InstanceName", str)
QueueName = NewType("QueueName", str)
ScheduleName = NewType("ScheduleName", str)
BranchId = NewType("BranchId", str)

#: The maximum counter of a stamp. Receivers refuse counters from 2**53 on.
COUNTER_MAX = 2**53 - 1


@dataclass(frozen=True, slots=True, order=True)
class Stamp:
    """When and where a declaration was written: a hybrid logical clock and its origin."""

    time_ms: int  # wall-clock milliseconds since 1970; never decreases on one branch
    counter: int  # orders writes within one millisecond
    origin: str  # the branch that wrote; breaks the remaining ties

    def next(self, now_ms: int, origin: str) -> Stamp:
        """Return a stamp of ``origin`` that is later than this one and not before ``now_ms``."""
        if now_ms > self.time_ms:
            return Stamp(now_ms, 0, origin)
        if self.counter >= COUNTER_MAX:
            return Stamp(self.time_ms + 1, 0, origin)
        return Stamp(self.time_ms, self.counter + 1, origin)


EPOCH_STAMP = Stamp(0, 0, "")


@dataclass(frozen=True, slots=True, kw_only=True)
class App:
    """An app: the defaults for the workers of its instances."""

    name: AppName
    spec: WorkerSpec
    stamp: Stamp
    version: int = 1  # grows by one with every change, from 1
    created_at: float = 0.0
    updated_at: float = 0.0
    deleted: bool = False  # whether this is a tombstone
    #: The paused queues, sorted. None of its workers consumes from them.
    paused_queues: tuple[QueueName, ...] = ()
    #: Whether its schedules follow the beat schedule of its application.
    follows_beat: bool = False
    unknown: UnknownFields | None = unknown_fields()


@dataclass(frozen=True, slots=True, kw_only=True)
class Queue:
    """A queue declaration of an app.

    Fields that the caller did not set are None, and their defaults apply when the queue is used:
    the exchange and the routing key are the queue's name, and the exchange type is ``direct``.
    """

    app: AppName
    name: QueueName
    exchange: str | None = declared(
        None,
        Parameter(
            Kind.TEXT,
            "Exchange",
            "The exchange to which the queue is bound.",
            usual="the queue's name",
        ),
    )
    exchange_type: str | None = declared(
        None,
        Parameter(Kind.TEXT, "Exchange type", "Such as direct, topic or fanout.", usual="direct"),
    )
    routing_key: str | None = declared(
        None,
        Parameter(
            Kind.TEXT,
            "Routing key",
            "The key that binds the queue to its exchange.",
            usual="the queue's name",
        ),
    )
    #: JSON-encoded mapping of queue, exchange and binding options
    #: (``kombu.compat.entry_to_queue``), or None.
    options: str | None = declared(
        None,
        Parameter(
            Kind.JSON_OBJECT,
            "Options",
            "Further options of the queue, its exchange and its binding, such as queue_arguments.",
        ),
    )
    stamp: Stamp
    version: int = 1
    created_at: float = 0.0
    updated_at: float = 0.0
    deleted: bool = False
    unknown: UnknownFields | None = unknown_fields()

    @property
    def is_plain(self) -> bool:
        """Whether a worker declares the queue correctly from its name alone."""
        return (
            self.exchange in (None, self.name)
            and self.routing_key in (None, self.name)
            and self.exchange_type in (None, "direct")
            and self.options is None
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Instance:
    """A Celery worker under management."""

    name: InstanceName
    app: AppName
    #: The branch that the instance was placed on.
    home: BranchId = declared(
        MISSING,
        Parameter(
            Kind.NAME,
            "Branch",
            "The branch that runs the instance. A new instance is pinned there, unless you give "
            "pinned=false. A change moves the instance.",
            name="branch",
            usual="the branch with the most room",
            effect=Effect.PLACEMENT,
        ),
    )
    owner: BranchId  # the branch that runs it now
    epoch: int = 1  # grows with every change of owner, from 1
    generation: int = 1  # grows by one when it is created again after it was deleted, from 1
    #: When and where its content was written. The content is everything but home, owner and epoch.
    stamp: Stamp = EPOCH_STAMP
    version: int = 1
    spec: WorkerSpec
    #: Names of the queues to consume from, in the user's order, without the direct queue.
    queues: tuple[QueueName, ...] = declared(
        (),
        Parameter(
            Kind.NAMES,
            "Queues",
            "Names, separated by commas. Each worker also has its own direct queue.",
            group=WORK,
        ),
    )
    pinned: bool = declared(
        False,
        Parameter(
            Kind.FLAG,
            "Pinned",
            "No other branch takes a pinned instance over, even if its own has failed.",
            usual="no",
            effect=Effect.PLACEMENT,
        ),
    )
    created_at: float = 0.0
    updated_at: float = 0.0
    deleted: bool = False
    unknown: UnknownFields | None = unknown_fields()

    @property
    def node(self) -> str:
        """The Celery node name of its worker."""
        return node_name(self.name, self.owner)


@dataclass(frozen=True, slots=True, kw_only=True)
class Schedule:
    """A periodic task of an app: the task to send, and when to send it.

    One of ``cron``, ``every_s``, ``solar`` and ``at`` is given.
    """

    app: AppName
    name: ScheduleName
    task: str = declared(
        MISSING,
        Parameter(
            Kind.TEXT, "Task", "The task that each run sends.", most=255, form="the name of a task"
        ),
    )
    #: A JSON list of the positional arguments and the keyword arguments.
    arguments: str = declared(
        "[[], {}]",
        Parameter(
            Kind.JSON_LIST,
            "Arguments",
            "The task's positional arguments.",
            name="args",
            is_secret=True,
        ),
        Parameter(
            Kind.JSON_OBJECT,
            "Arguments by name",
            "The task's keyword arguments.",
            name="kwargs",
            is_secret=True,
        ),
    )
    queue: QueueName | None = declared(
        None,
        Parameter(
            Kind.TEXT,
            "Queue",
            "The queue to which the runs are sent.",
            usual="the application's route",
        ),
    )
    priority: int | None = declared(
        None,
        Parameter(
            Kind.NUMBER, "Priority", "The priority of the runs, as in apply_async.", most=255
        ),
    )
    expires_s: float | None = declared(
        None,
        Parameter(
            Kind.DURATION,
            "Expires",
            "A worker discards a run that it reaches this long after it was due.",
            name="expires",
        ),
    )
    cron: str | None = declared(
        None,
        Parameter(
            Kind.TEXT,
            "Cron",
            "The times of the runs, such as 30 2 * * * for half past two each night.",
            form="minute, hour, day of the month, month and day of the week, as in a crontab",
        ),
    )
    every_s: float | None = declared(
        None,
        Parameter(
            Kind.DURATION,
            "Every",
            "The time between two runs, such as 90s or 1h.",
            name="every",
            form="a number of seconds over 0",
        ),
    )
    solar: str | None = declared(
        None,
        Parameter(
            Kind.TEXT,
            "Sun",
            "The runs follow the sun. Every branch needs the package ephem for that.",
            form="a solar event, a latitude and a longitude, such as sunset 48.2 16.4",
        ),
    )
    at: str | None = declared(
        None,
        Parameter(
            Kind.TEXT,
            "At",
            "The schedule runs once, at this time.",
            form="the time of a single run, such as 2026-12-24 18:00",
        ),
    )
    timezone: str = declared(
        "UTC",
        Parameter(
            Kind.TEXT,
            "Time zone",
            "The time zone of cron and at.",
            usual="the Celery application's, else UTC",
            form="a time zone such as Europe/Vienna",
        ),
    )
    missed: str = declared(
        "once",
        Parameter(
            Kind.CHOICE,
            "Missed runs",
            "After an outage, once sends the latest missed run, and skip sends none.",
            usual="once",
            choices=("once", "skip"),
        ),
    )
    overlap: str = declared(
        "allow",
        Parameter(
            Kind.CHOICE,
            "Overlap",
            "With skip, Cyme omits a run while the previous one has not ended.",
            usual="allow",
            choices=("allow", "skip"),
        ),
    )
    is_enabled: bool = declared(
        True, Parameter(Kind.FLAG, "Enabled", "A disabled schedule sends no runs.", usual="yes")
    )
    since: float = 0.0  # runs that are due up to then are not sent; ``every_s`` counts from there
    #: The due times of the last runs up to ``since``, the latest first. They are stored because the
    #: timing may have been different then.
    earlier: tuple[float, ...] = ()
    source: str = ""  # the beat schedule that it follows: ``application``, ``django``, or empty
    #: The task's message as the application sends it, without the values of a single run
    #: (``cyme.models.prepared_tasks``). None if it could not be recorded yet.
    message: str | None = field(default=None, repr=False)
    stamp: Stamp
    version: int = 1
    created_at: float = 0.0
    updated_at: float = 0.0
    deleted: bool = False
    unknown: UnknownFields | None = unknown_fields()


class ReleaseState(StrEnum):
    """The states of a release. When two branches disagree, the later one in this list wins."""

    CHECKING = "checking"
    FIRST = "first"
    RUNNING = "running"
    REVERTING = "reverting"
    REVERTED = "reverted"
    FAILED = "failed"
    DONE = "done"


class ReleaseKind(StrEnum):
    """The request that started a release."""

    DEPLOY = "deploy"
    CHANGE = "change"  # the app itself was changed
    ROLLBACK = "rollback"


#: Each directory that a spec names, with the directory that it resolves to.
Targets = tuple[tuple[str, str], ...]


class DeployedCode(NamedTuple):
    """The code of a revision on some branches, or for some instances."""

    names: tuple[str, ...]  # of those branches or instances
    targets: Targets
    digest: str = ""  # of the application's packages; empty if it is not known


@dataclass(frozen=True, slots=True, kw_only=True)
class Revision:
    """The settings and the code of an app's workers on one side of a release."""

    spec: WorkerSpec
    #: The latest release that restarted the workers for new code in the same location; 0 for none.
    code: int = 0
    #: Pairs of directories. Where a symbolic link leads to the first, workers use the second.
    #: A restart follows these. So does every start if ``deployed`` is None, and on an earlier Cyme.
    links: tuple[tuple[str, str], ...] = ()
    deployed: tuple[DeployedCode, ...] | None = None  # by branches; None until the first deploy
    restarted: tuple[DeployedCode, ...] | None = None  # by instances that followed a moved link
    unknown: UnknownFields | None = unknown_fields()


@dataclass(frozen=True, slots=True, kw_only=True)
class Release:
    """A change that restarts the workers of an app; ``cyme.models.releases`` explains it."""

    app: AppName
    name: str  # its number
    kind: ReleaseKind
    by: str
    before: Revision
    after: Revision
    app_created_at: float  # distinguishes its app from a deleted one of the same name
    app_stamp: Stamp  # of the app's record as this release last read or wrote it
    is_declared: bool = False  # whether that record has the settings of ``after``
    undoes: int = 0  # a rollback undoes this release, and all since
    gate: str | None = None  # a task that must succeed on the first worker
    at_a_time: str = "1"  # a number of instances, or a percentage such as ``25%``
    watch_s: float = 0.0  # the first worker's tasks are compared for at most this long
    start_timeout_s: float | None = None  # None derives it from the earlier starts
    state: ReleaseState = ReleaseState.CHECKING
    reason: str = ""
    #: Whether the code was overwritten, so that going back cannot restore it.
    is_in_place: bool = False
    first: str = ""  # the instance that runs with ``after`` first
    reached: str = ""  # all instances with names up to this one run with ``after``
    excused: tuple[str, ...] = ()  # instances that did not run before, and are not judged
    tried: tuple[str, ...] = ()  # all instances that have been ``first``
    has_passed: bool = False  # whether the first worker has passed
    taken_back_by: str = ""  # the caller who stopped it; empty if nobody did
    hung: str = ""  # an instance whose new worker hangs, and would never end by itself
    stamp: Stamp
    version: int = 1
    created_at: float = 0.0
    updated_at: float = 0.0
    deleted: bool = False
    #: The instances that run with ``after`` beside ``first``: one of each further group.
    trial: tuple[str, ...] | None = None
    waived: tuple[str, ...] | None = None  # the checks that the caller has turned off
    warnings: tuple[str, ...] | None = None  # sentences about the new code
    waits_for: str | None = None  # the task that delays it, and how to end that
    known_findings: tuple[str, ...] | None = None  # those of its app before its first restart
    behind: tuple[str, ...] | None = None  # instances that were cut off, and ran on with ``before``
    shipment: Shipment | None = None  # None unless ``after`` has a bundle
    is_strict: bool | None = None  # whether a doubt rolls it back
    doubts: tuple[str, ...] | None = None  # sentences about evidence that is too thin to fail it
    unseen: tuple[str, ...] | None = None  # the tasks that had not run on it when it was done
    failed_once: tuple[str, ...] | None = None  # instances whose new worker has failed
    recovered: tuple[str, ...] | None = None  # those of them that have run well since
    restores: int | None = None  # the release that a rollback returns to, if its caller named one
    label: str | None = None  # its name among attached workers, if a platform rolls it out
    added_tasks: tuple[str, ...] | None = None  # only the code of ``after`` has them
    removed_tasks: tuple[str, ...] | None = None  # only the code of ``before`` has them
    unknown: UnknownFields | None = unknown_fields()

    @property
    def number(self) -> int:
        return int(self.name)

    @property
    def title(self) -> str:
        """Its name in a sentence, after the word 'release'."""
        return f"{self.name} ({self.label})" if self.label else self.name


@dataclass(frozen=True, slots=True, kw_only=True)
class Policy:
    """A rule of an app that any branch applies; ``cyme.models.policies`` explains it."""

    app: AppName
    name: str  # its kind, and a hash of its subject if an app can have several
    content: str  # a JSON object
    app_created_at: float  # distinguishes its app from a deleted one of the same name
    stamp: Stamp
    version: int = 1
    created_at: float = 0.0
    updated_at: float = 0.0
    deleted: bool = False

    @property
    def kind(self) -> str:
        return self.name.partition(".")[0]


#: The parameters of each kind of record, by name.
PARAMETERS: Mapping[str, Mapping[str, Parameter]] = {
    "app": {name: each for name, each in parameters_of(WorkerSpec).items() if name != "unset_env"},
    "instance": {**parameters_of(WorkerSpec), **parameters_of(Instance)},
    "queue": parameters_of(Queue),
    "schedule": parameters_of(Schedule),
}


def parameters_of_kind(*kinds: Kind) -> frozenset[str]:
    """Return the names of the parameters, of all records, that have one of some kinds."""
    every = (each for parameters in PARAMETERS.values() for each in parameters.values())
    return frozenset(each.name for each in every if each.kind in kinds)


Record = App | Queue | Schedule | Instance | Release | Policy
