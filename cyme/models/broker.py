"""A message broker, its connection options, and what its kind can do: plain values."""

from __future__ import annotations

import re
from ast import literal_eval
from dataclasses import dataclass, field
from enum import StrEnum
from functools import lru_cache
from importlib.util import find_spec
from urllib.parse import parse_qsl, quote, unquote

from cyme.base.text.urls import masked, parts_of, password_in
from cyme.errors import NotSupported


@dataclass(frozen=True, slots=True, kw_only=True)
class BrokerKind:
    """What a kind of broker can do for Cyme. By default it can do none of these things.

    Code outside of ``cyme.brokers`` asks for these facts, and never which kind a broker is.
    """

    name: str  # for messages
    #: The branch does not open it. It uses the local channel and the application's interpreter.
    is_relayed: bool = False
    counts_consumers: bool = False  # of a queue, including the unmanaged workers
    lists_queues: bool = False  # so a client can find one that nobody has named
    shows_messages: bool = False  # without delivering them
    lends_messages: bool = False  # a reader can take them, and return them as redelivered
    #: Asking for a queue that does not exist leaves an error in the broker's log.
    logs_missing_queues: bool = False
    has_queue_arguments: bool = False  # such as ``x-max-length`` and ``x-message-ttl``
    has_queue_order: bool = False  # workers follow ``queue_order_strategy``
    has_key_prefix: bool = False  # ``global_keyprefix`` separates applications
    enforces_prefetch: bool = False  # elsewhere a worker keeps to its prefetch count by itself
    #: It closes the channel of a worker that does not acknowledge a task in time.
    has_consumer_timeout: bool = False
    #: When it is short of memory or disk, it blocks each connection that publishes.
    has_alarms: bool = False
    #: It delivers a task again after a time, even if a worker still has it. This is Kombu's
    #: default for that time, in seconds; 0 if it has none.
    visibility_timeout_s: float = 0.0
    #: Each queue has its own visibility timeout. The application's applies only to new queues.
    has_queue_timeouts: bool = False
    #: Workers list their messages in sessions, and a branch returns those of a dead worker.
    has_sessions: bool = False
    #: A taken, delayed or rejected message stays in its queue, outside the depth, and returns.
    hides_messages: bool = False
    has_identity: bool = False  # Cyme can find out whether two host names lead to it
    numbers_namespaces: bool = False  # others have names, and an administrator creates them
    has_nodes: bool = False  # its other host names may work while one is down
    has_leases: bool = False  # so that only one branch sends the runs of schedules
    has_limits: bool = False  # workers can share limits through it
    has_costly_rates: bool = False  # a rate needs queues for each value of its argument
    stores_results: bool = False
    is_in_memory: bool = False  # so it evicts or refuses messages when that is full
    shows_deliveries: bool = False  # so a survey can find the messages that a plain worker drops
    #: If it has this queue, Celery may keep the tasks with an ETA outside of their own queues.
    delay_queue: str = ""

    def refusal(self, feature: str) -> NotSupported:
        """Return the error for a feature, named in the plural, that this kind cannot support."""
        if self.is_relayed and self.has_limits:
            return NotSupported(f"{feature} need a broker that the branch opens, not {self.name}.")
        return NotSupported(f"{feature} need RabbitMQ, Redis or Valkey; the broker is {self.name}.")

    @property
    def needs_local_channel(self) -> bool:
        """Whether its workers need a private directory of their branch, and a Cyme that has one."""
        return self.is_relayed

    @property
    def has_remote_control(self) -> bool:
        """Whether any branch can ask any worker through it, even one that Cyme did not start."""
        return not self.is_relayed

    @property
    def carries_events(self) -> bool:
        """Whether events pass through it. Otherwise they wait in files for the event leader."""
        return not self.is_relayed

    @property
    def is_per_app(self) -> bool:
        """Whether each app reaches it by its own code, so that equal URLs may be two brokers."""
        return self.is_relayed

    @property
    def has_schedules(self) -> bool:
        return self.has_leases or self.is_relayed

    @property
    def restrictions(self) -> list[str]:
        """What a relayed broker allows less than RabbitMQ and Redis, each as a clause."""
        lacks = {
            "limits are refused": not self.has_limits,
            "peek and cancel do not see the tasks that wait in queues": self.is_relayed,
            "a scheduled run may be sent twice during a partition": not self.has_leases,
            "a scheduled run is lost if its branch dies while it sends": not self.has_leases,
            "a takeover cannot ask the worker first": self.is_relayed,
            "workers that Cyme did not start stay unseen": self.is_relayed,
            "--uid is refused": self.is_relayed,
        }
        return [clause for clause, applies in lacks.items() if applies]


RABBITMQ = BrokerKind(
    name="RabbitMQ",
    lends_messages=True,
    counts_consumers=True,
    logs_missing_queues=True,
    has_queue_arguments=True,
    enforces_prefetch=True,
    has_consumer_timeout=True,
    has_alarms=True,
    has_identity=True,
    has_nodes=True,
    has_leases=True,
    has_limits=True,
    has_costly_rates=True,
    delay_queue="celery_delayed_0",
)
REDIS = BrokerKind(
    name="Redis",
    lists_queues=True,
    shows_messages=True,
    shows_deliveries=True,
    has_key_prefix=True,
    has_queue_order=True,
    visibility_timeout_s=3600.0,
    has_sessions=True,
    numbers_namespaces=True,
    has_identity=True,
    has_leases=True,
    has_limits=True,
    stores_results=True,
    is_in_memory=True,
)
SQS = BrokerKind(
    name="Amazon SQS",
    is_relayed=True,
    visibility_timeout_s=1800.0,
    has_queue_timeouts=True,
    hides_messages=True,
)

#: Schemes whose remote control works, with their drivers. A branch that has the driver opens such a
#: broker itself, so that it also sees unmanaged workers.
_DRIVERS = {
    "gcpubsub": "google.cloud.pubsub_v1",
    "librabbitmq": "librabbitmq",
    "pgmq": "pgmq",
    "qpid": "qpid",
}

#: The URL schemes of each kind, with their default ports.
_DEFAULT_PORTS = {
    RABBITMQ: {"amqp": 5672, "amqps": 5671, "pyamqp": 5672},
    REDIS: {"redis": 6379, "rediss": 6379, "sentinel": 26379},
}
_KINDS = {scheme: kind for kind, ports in _DEFAULT_PORTS.items() for scheme in ports}
_SOCKET = "+socket"

#: The ports and the password that every version of Cyme gives to an embedded broker.
_EMBEDDED = re.compile(r"redis://:[\w-]{43}@127\.0\.0\.1:2[1-4]\d{3}/\d+")


@lru_cache(maxsize=256)
def _kind_of(scheme: str, *, has_provider: bool = False) -> BrokerKind:
    if scheme == "sqs":
        return SQS
    kind = _KINDS.get(scheme)
    if kind is None:
        return BrokerKind(name=f"{scheme}://", is_relayed=not _has_driver(scheme))
    if has_provider and kind is REDIS:  # only the application has the code that logs in
        return BrokerKind(
            name="Redis with a credential provider",
            is_relayed=True,
            visibility_timeout_s=kind.visibility_timeout_s,
            has_queue_order=True,
            has_limits=True,
        )
    return kind


def _has_driver(scheme: str) -> bool:
    try:
        return scheme in _DRIVERS and find_spec(_DRIVERS[scheme]) is not None
    except ImportError:  # of a package that contains it
        return False


#: The serializers that Cyme has without an application, by their names and their content types.
_STOCK_SERIALIZERS = frozenset({
    "json", "application/json", "msgpack", "application/x-msgpack", "yaml", "application/x-yaml",
    "pickle", "application/x-python-serialize",
})  # fmt: skip


@dataclass(frozen=True, slots=True, kw_only=True)
class BrokerOptions:
    """The options, besides the URL, that are needed to reach a broker and its workers.

    They come from the application (``cyme.models.application``), and no record stores them. Maps
    are Python literals, because Celery's options have keys and values that JSON cannot express.
    """

    transport: str = field(default="{}", repr=False)  # ``broker_transport_options``
    #: ``broker_use_ssl``; it may contain the password of a key.
    ssl: str = field(default="False", repr=False)
    login_method: str | None = None  # ``broker_login_method``; None for the transport's default
    serializer: str = "json"  # for remote control messages (``task_serializer``)
    accepts: tuple[str, ...] = ("json",)  # what workers and Cyme read (``accept_content``)
    control_exchange: str = "celery"
    event_exchange: str = "celeryev"
    has_credential_provider: bool = False  # among the transport options
    #: The app of a relayed broker. Its credentials may lead to other queues than another app's.
    app: str = ""
    #: The application's directory, if the URL or these options name files relative to it.
    directory: str = ""

    @property
    def needs_own_serializer(self) -> bool:
        """Whether only the application can write a command, once its app has that code."""
        return _STOCK_SERIALIZERS.isdisjoint(self.accepts)


PLAIN = BrokerOptions()


@dataclass(frozen=True, slots=True)
class Broker:
    """The URL and the options of one message broker.

    If there are several URLs, the properties describe the first.
    """

    #: The full URL with its password, or several failover URLs separated by ``;``. Never log it:
    #: use ``masked_url``.
    url: str
    #: The application's options for this broker. Records store only the URL.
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

        A field that is None gets RabbitMQ's default: port 5672, guest/guest, virtual host ``/``.
        """
        login = f"{quote(userid or 'guest', safe='')}:{quote(password or 'guest', safe='')}"
        host = f"[{hostname}]" if ":" in hostname else hostname
        return cls(f"amqp://{login}@{host}:{port or 5672}/{quote(virtual_host or '/', safe='')}")

    @property
    def scheme(self) -> str:
        """The scheme of the URL: ``amqp``, ``redis``, ..., without a ``+`` suffix."""
        return self.url.partition("://")[0].partition("+")[0].lower()

    @property
    def kind(self) -> BrokerKind:
        has_provider = self.options.has_credential_provider or "credential_provider=" in self.url
        return _kind_of(self.scheme, has_provider=has_provider)

    @property
    def is_embedded(self) -> bool:
        """Whether a branch has started it, on this machine or on another one."""
        return _EMBEDDED.fullmatch(self.url) is not None

    @property
    def tls_scheme(self) -> str | None:
        """The scheme of this kind of broker over TLS; None if its URLs have none."""
        return {RABBITMQ: "amqps", REDIS: "rediss"}.get(self.kind)

    @property
    def ranks_queues(self) -> bool:
        """Whether a worker prefers the queues that it began to consume from first."""
        strategy = literal_eval(self.options.transport).get("queue_order_strategy")
        return self.kind.has_queue_order and strategy not in (None, "round_robin", "sorted")

    @property
    def hostname(self) -> str | None:
        """The host, without brackets; None for a Unix socket."""
        return parts_of(self.url).hostname

    @property
    def port(self) -> int | None:
        """The port, or the scheme's default one; None for a Unix socket."""
        parts = parts_of(self.url)
        default = _DEFAULT_PORTS.get(_kind_of(self.scheme), {}).get(self.scheme)
        return parts.port or (None if parts.scheme.endswith(_SOCKET) else default)

    @property
    def userid(self) -> str | None:
        user = parts_of(self.url).username
        return unquote(user) if user else None

    @property
    def password(self) -> str | None:
        return password_in(self.url) or None

    @property
    def has_default_login(self) -> bool:
        """Whether the user and the password are those that every new RabbitMQ has."""
        return self.kind is RABBITMQ and (self.userid, self.password) == ("guest", "guest")

    @property
    def virtual_host(self) -> str:
        """The AMQP virtual host (``/`` by default), or the Redis database."""
        parts = parts_of(self.url)
        if parts.scheme.endswith(_SOCKET):  # the path is that of the socket
            return dict(parse_qsl(parts.query)).get("virtual_host", "0")
        path = unquote(parts.path[1:])
        return path or ("/" if self.kind is RABBITMQ else "0")

    @property
    def masked_url(self) -> str:
        """The URL with its password masked, safe for replies and logs."""
        return masked(self.url)

    def __repr__(self) -> str:
        return f"Broker({self.masked_url!r})"


@dataclass(frozen=True, slots=True, kw_only=True)
class BrokerStorage:
    """The dispensable data that Cyme keeps at a broker. None stands for an unknown figure."""

    used_bytes: int | None = None
    budget_bytes: int | None = None
    broker_used_bytes: int | None = None
    broker_limit_bytes: int | None = None
    failed_tasks: int | None = None
    results: int | None = None  # of queued URLs
    gave_way: int | None = None  # copies of failed tasks, as far as the broker remembers them
    note: str = ""


class BrokerPolicy(StrEnum):
    """A key of a RabbitMQ policy that drops messages."""

    EXPIRES = "expires"
    MESSAGE_TTL = "message-ttl"
    MAX_LENGTH = "max-length"
    MAX_LENGTH_BYTES = "max-length-bytes"


@dataclass(frozen=True, slots=True, kw_only=True)
class PolicyLoss:
    """A sign that a policy drops data of Cyme.

    Attributes:
        is_of_lines: Whether it concerns the lines of limits, and not the copies of failed tasks.
        value: About the policy's seconds, messages or bytes; None if that is not known.
        age_s: How long ago the sign was seen.
    """

    policy: BrokerPolicy
    is_of_lines: bool
    value: float | None = None
    age_s: float = 0.0
