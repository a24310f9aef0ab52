"""The records that Cyme keeps: apps, brokers, instances, queues, schedules and releases.

All of them are values: frozen, comparable, free of behaviour that needs the world. A change is
a new record with a higher version. A deleted record stays as a tombstone, so that a branch that
was away cannot bring it back.

Three ways of settling a disagreement between branches are built into the records:

* apps, queues and schedules are declarations known to all; the last writer wins, ordered by
  ``Stamp`` (a hybrid logical clock: Kulkarni and others, "Logical Physical Clocks", 2014);
* an instance is two registers: who runs it, where the greater ``(epoch, owner)`` wins, and what
  it is, where the last writer wins. They merge apart, so that a branch that takes an instance
  over undoes no change that was made to it, and a change undoes no take-over. What was deleted
  stays deleted, until it is created again as the next ``generation``;
* a release only moves forward: of two records with one number the later ``state`` wins.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from enum import StrEnum
from typing import NewType
from urllib.parse import parse_qsl, quote, unquote

from cyme.models.names import node_name
from cyme.urls import masked, parts_of, password_in

AppName = NewType("AppName", str)
InstanceName = NewType("InstanceName", str)
QueueName = NewType("QueueName", str)
ScheduleName = NewType("ScheduleName", str)
BranchId = NewType("BranchId", str)

_DEFAULT_PORTS = {
    "amqp": 5672,
    "amqps": 5671,
    "pyamqp": 5672,
    "redis": 6379,
    "rediss": 6379,
    "sentinel": 26379,
}
_SOCKET = "+socket"


@dataclass(frozen=True, slots=True, kw_only=True)
class BrokerOptions:
    """What it takes to reach a broker, and the workers on it, beside its URL.

    The application says it (``cyme.models.application``), and no record holds it. Maps are written
    as literals of Python, since Celery's options have keys and values that JSON has not.
    """

    transport: str = field(default="{}", repr=False)  # ``broker_transport_options``
    #: ``broker_use_ssl``; it may hold the password of a key.
    ssl: str = field(default="False", repr=False)
    login_method: str | None = None  # ``broker_login_method``, None for the transport's own
    serializer: str = "json"  # how remote control is written (``task_serializer``)
    accepts: tuple[str, ...] = ("json",)  # what workers and Cyme read (``accept_content``)
    control_exchange: str = "celery"
    event_exchange: str = "celeryev"


PLAIN = BrokerOptions()


@dataclass(frozen=True, slots=True)
class Broker:
    """What it takes to reach one message broker.

    Its properties are those of the first URL, where there are several.
    """

    #: The whole URL, password included, or several, separated by ``;``, of which one that works is
    #: taken. Never log it: use ``masked_url``.
    url: str
    #: What an application says of it beside that; records hold the URL alone.
    options: BrokerOptions = PLAIN

    @classmethod
    def from_fields(
        cls,
        *,
        hostname: str,
        port: int | None = None,
        userid: str | None = None,
        password: str | None = None,
        virtual_host: str | None = None,
    ) -> Broker:
        """Build an AMQP broker from the five fields of the reference.

        What is None takes RabbitMQ's default: port 5672, guest/guest, virtual host ``/``.
        """
        login = f"{quote(userid or 'guest', safe='')}:{quote(password or 'guest', safe='')}"
        host = f"[{hostname}]" if ":" in hostname else hostname
        return cls(f"amqp://{login}@{host}:{port or 5672}/{quote(virtual_host or '/', safe='')}")

    @property
    def scheme(self) -> str:
        """The kind of broker: ``amqp``, ``redis``, ..., without a ``+`` suffix."""
        return self.url.partition("://")[0].partition("+")[0].lower()

    @property
    def is_amqp(self) -> bool:
        return self.scheme in {"amqp", "amqps", "pyamqp"}

    @property
    def hostname(self) -> str | None:
        """The host, without brackets; None for a Unix socket."""
        return parts_of(self.url).hostname

    @property
    def port(self) -> int | None:
        """The port, or the scheme's default one; None for a Unix socket."""
        parts = parts_of(self.url)
        return parts.port or (
            None if parts.scheme.endswith(_SOCKET) else _DEFAULT_PORTS.get(self.scheme)
        )

    @property
    def userid(self) -> str | None:
        user = parts_of(self.url).username
        return unquote(user) if user else None

    @property
    def password(self) -> str | None:
        return password_in(self.url) or None

    @property
    def virtual_host(self) -> str:
        """The virtual host of AMQP (``/`` when none is named), the database of Redis."""
        parts = parts_of(self.url)
        if parts.scheme.endswith(_SOCKET):  # the path is that of the socket
            return dict(parse_qsl(parts.query)).get("virtual_host", "0")
        path = unquote(parts.path[1:])
        return path or ("/" if self.is_amqp else "0")

    @property
    def masked_url(self) -> str:
        """The URL with its password replaced, fit for replies and logs."""
        return masked(self.url)

    def __repr__(self) -> str:
        return f"Broker({self.masked_url!r})"


@dataclass(frozen=True, slots=True, kw_only=True)
class WorkerSpec:
    """How a worker is run. None means: not given here, so the app's, else the default."""

    broker: Broker | None = None
    #: URL of Celery's result backend, where the broker is not it.
    result_backend: str | None = field(default=None, repr=False)
    pool: str | None = None  # ``prefork``, ``threads``, ``gevent``, ``eventlet`` or ``solo``
    min_concurrency: int | None = None
    max_concurrency: int | None = None
    arguments: str | None = None
    extra_config: str | None = None  # Celery settings, ``key=value`` separated by spaces
    is_enabled: bool | None = None
    celery_app: str | None = None  # the user's Celery application, as for ``celery -A``
    workdir: str | None = None
    python: str | None = None
    #: Environment variables, sorted pairs of name and value.
    env: tuple[tuple[str, str], ...] | None = field(default=None, repr=False)
    #: What a branch must be labelled with to run it, sorted pairs of key and value.
    labels: tuple[tuple[str, str], ...] | None = None
    #: How long its tasks may take to finish when it stops, in seconds.
    stop_timeout: float | None = None
    show_arguments: bool | None = None  # whether operators are shown the arguments of its tasks
    #: ``start-first`` or ``stop-first``, see ``cyme.models.restart_order``.
    restart_order: str | None = None

    def over(self, defaults: WorkerSpec) -> WorkerSpec:
        """Return this spec with everything that it leaves open taken from ``defaults``."""
        given = {
            name: value
            for name in self.__dataclass_fields__
            if (value := getattr(self, name)) is not None
        }
        return replace(defaults, **given) if given else defaults


#: What a worker is when neither its instance nor its app says otherwise.
DEFAULT_SPEC = WorkerSpec(pool="prefork", min_concurrency=1, max_concurrency=1, is_enabled=True)


#: The greatest counter of a stamp that is ever written; receivers refuse those from 2**53 on.
COUNTER_MAX = 2**53 - 1


@dataclass(frozen=True, slots=True, order=True)
class Stamp:
    """When and where a declaration was written: a hybrid logical clock and its origin."""

    time_ms: int  # wall-clock milliseconds since 1970, never falling on one branch
    counter: int  # orders writes within one millisecond
    origin: str  # the branch that wrote; settles the rest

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
    """An application: the default worker of its instances."""

    name: AppName
    spec: WorkerSpec
    stamp: Stamp
    version: int = 1  # grows by one with every change, from 1
    created_at: float = 0.0
    updated_at: float = 0.0
    deleted: bool = False  # whether this is a tombstone
    #: The queues that none of its workers consumes from for now, sorted.
    paused_queues: tuple[QueueName, ...] = ()
    #: Whether its schedules follow what its application would have Celery's beat send.
    follows_beat: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Queue:
    """A queue declaration of an app.

    What the caller did not give is None; the default applies when the queue is used: exchange
    and routing key are the queue's name, the exchange type is ``direct``.
    """

    app: AppName
    name: QueueName
    exchange: str | None = None
    exchange_type: str | None = None
    routing_key: str | None = None
    #: JSON-encoded mapping of queue, exchange and binding options
    #: (``kombu.compat.entry_to_queue``), or None.
    options: str | None = None
    stamp: Stamp
    version: int = 1
    created_at: float = 0.0
    updated_at: float = 0.0
    deleted: bool = False

    @property
    def is_plain(self) -> bool:
        """Whether naming the queue to a worker is enough to declare it as it is meant."""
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
    home: BranchId  # the branch that the instance was placed on
    owner: BranchId  # the branch that runs it now
    epoch: int = 1  # grows with every change of owner, from 1
    generation: int = 1  # grows by one when it is created again after it was deleted, from 1
    #: When and where its content was written: all but home, owner and epoch.
    stamp: Stamp = EPOCH_STAMP
    version: int = 1
    spec: WorkerSpec
    #: Names of the queues to consume from, sorted, without the direct queue.
    queues: tuple[QueueName, ...] = ()
    pinned: bool = False  # whether it may run on its home only
    created_at: float = 0.0
    updated_at: float = 0.0
    deleted: bool = False

    @property
    def node(self) -> str:
        """The Celery node name of its worker."""
        return node_name(self.name, self.owner)


@dataclass(frozen=True, slots=True, kw_only=True)
class Schedule:
    """A periodic task of an app: what is sent again and again, and when.

    One of ``cron``, ``every_s``, ``solar`` and ``at`` is given (``cyme.scheduler.recurrence``).
    """

    app: AppName
    name: ScheduleName
    task: str
    #: JSON list of the positional arguments and those by name.
    arguments: str = field(default="[[], {}]", repr=False)
    queue: QueueName | None = None  # None for where the application sends the task
    priority: int | None = None
    expires_s: float | None = None  # a worker that comes to it later than that discards a run
    cron: str | None = None
    every_s: float | None = None
    solar: str | None = None
    at: str | None = None
    timezone: str = "UTC"
    #: What becomes of runs that could not be sent in time: the latest one is made up for
    #: (``once``), or none (``skip``).
    missed: str = "once"
    #: Whether a run is sent while the one before has not ended (``allow``, ``skip``).
    overlap: str = "allow"
    is_enabled: bool = True
    since: float = 0.0  # runs that are due up to then are not sent; ``every_s`` counts from there
    #: When the last runs up to then were due, the latest first: what says when it runs may have
    #: been another.
    earlier: tuple[float, ...] = ()
    source: str = ""  # what it is read from, and follows: ``application``, ``django``, or empty
    #: The task as the application sends it, without what each run has of its own
    #: (``cyme.scheduler.messages``); None where it could not be written yet.
    message: str | None = field(default=None, repr=False)
    stamp: Stamp
    version: int = 1
    created_at: float = 0.0
    updated_at: float = 0.0
    deleted: bool = False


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


@dataclass(frozen=True, slots=True, kw_only=True)
class Revision:
    """The settings and the code of an app's workers on one side of a release."""

    spec: WorkerSpec
    #: The latest release that restarted the workers for new code in the same place; 0 for none.
    code: int = 0
    #: Pairs of directories. Where a symbolic link leads to the first, workers use the second.
    links: tuple[tuple[str, str], ...] = ()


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
    undoes: int = 0  # the release that a rollback undoes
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
    stamp: Stamp
    version: int = 1
    created_at: float = 0.0
    updated_at: float = 0.0
    deleted: bool = False

    @property
    def number(self) -> int:
        return int(self.name)


Record = App | Queue | Schedule | Instance | Release


def merged(mine: Record | None, theirs: Record) -> Record:
    """Return what two records of the same key are together; ``mine`` itself if nothing is new.

    The rule is the least upper bound of total orders, so merging is commutative, associative and
    idempotent, in whatever order and however often records arrive.
    """
    match mine, theirs:
        case None, _:
            return theirs
        case Instance(), Instance():
            return _merged_instance(mine, theirs)
        case Release(), Release():
            return theirs if _progress(theirs) > _progress(mine) else mine
        case ((App() | Queue() | Schedule()), (App() | Queue() | Schedule())):
            # One stamp for two contents takes a copied directory; they must settle all the same.
            return theirs if (theirs.stamp, theirs.deleted) > (mine.stamp, mine.deleted) else mine
    raise AssertionError("records of different kinds share a key")


def _progress(release: Release) -> tuple[float, bool, int, int, Stamp]:
    # Two branches may start different releases under one number. The later start wins as a whole.
    rank = list(ReleaseState).index(release.state)
    return release.created_at, release.deleted, rank, release.version, release.stamp


def _merged_instance(mine: Instance, theirs: Instance) -> Instance:
    if mine.generation != theirs.generation:
        return mine if mine.generation > theirs.generation else theirs
    content = theirs if _content_order(theirs) > _content_order(mine) else mine
    ruled = theirs if _rule_order(theirs) > _rule_order(mine) else mine
    if _rule_order(content) == _rule_order(ruled):
        return content
    return replace(content, home=ruled.home, owner=ruled.owner, epoch=ruled.epoch)


def _content_order(instance: Instance) -> tuple[bool, Stamp]:
    return instance.deleted, instance.stamp


def _rule_order(instance: Instance) -> tuple[int, BranchId, BranchId]:
    # Whoever raised the epoch chose the home too; it stands here to leave nothing to chance.
    return instance.epoch, instance.owner, instance.home


def env_map(spec: WorkerSpec) -> Mapping[str, str]:
    return dict(spec.env or ())
