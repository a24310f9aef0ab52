"""A message broker and its connection options: plain values."""

from __future__ import annotations

from ast import literal_eval
from dataclasses import dataclass, field
from urllib.parse import parse_qsl, quote, unquote

from cyme.text.urls import masked, parts_of, password_in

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
        """The kind of broker: ``amqp``, ``redis``, ..., without a ``+`` suffix."""
        return self.url.partition("://")[0].partition("+")[0].lower()

    @property
    def is_amqp(self) -> bool:
        return self.scheme in {"amqp", "amqps", "pyamqp"}

    @property
    def ranks_queues(self) -> bool:
        """Whether a worker prefers the queues that it began to consume from first."""
        strategy = literal_eval(self.options.transport).get("queue_order_strategy")
        return not self.is_amqp and strategy not in (None, "round_robin", "sorted")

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
        """The AMQP virtual host (``/`` by default), or the Redis database."""
        parts = parts_of(self.url)
        if parts.scheme.endswith(_SOCKET):  # the path is that of the socket
            return dict(parse_qsl(parts.query)).get("virtual_host", "0")
        path = unquote(parts.path[1:])
        return path or ("/" if self.is_amqp else "0")

    @property
    def masked_url(self) -> str:
        """The URL with its password masked, safe for replies and logs."""
        return masked(self.url)

    def __repr__(self) -> str:
        return f"Broker({self.masked_url!r})"
