"""A RabbitMQ in memory. It answers the methods of the real py-amqp, without a socket."""

from bisect import insort
from collections import deque
from contextlib import nullcontext
from copy import deepcopy
from dataclasses import dataclass, field
from itertools import count
from math import inf
from struct import pack
from types import SimpleNamespace

import pytest
from amqp import Message, spec
from amqp.method_framing import frame_handler
from amqp.serialization import dumps
from kombu.transport import pyamqp

from cyme.models.records import Broker

RABBITMQ = Broker("amqp://app:hush-hush@127.0.0.1:1//")
QUORUM = {"x-queue-type": "quorum"}
REJECTS = {"x-overflow": "reject-publish"}

#: The name of each method of AMQP, such as "queue_declare".
_NAMES = {
    signature: f"{kind.__name__}_{name}".lower()
    for kind in (spec.Channel, spec.Exchange, spec.Queue, spec.Basic, spec.Tx, spec.Confirm)
    for name, signature in vars(kind).items()
    if isinstance(signature, tuple)
}
_ORDER = count()


class Refusal(Exception):
    """Closes a channel, with a code and a text."""


@dataclass(eq=False)
class Stored:
    body: bytes
    properties: dict
    exchange: str = ""
    key: str = ""
    deliveries: int = 0
    position: int = field(default_factory=lambda: next(_ORDER))

    @property
    def headers(self):
        return self.properties.get("application_headers") or {}

    def as_message(self):
        # For py-amqp an empty body is a text, and any other is bytes.
        message = Message(self.body or "", **deepcopy(self.properties))
        message.body_size = len(self.body)
        return message


@dataclass(eq=False)
class Queue:
    """A queue. Its bounds come from its arguments, or from a policy that no declaration shows.

    Attributes:
        workers: How many other consumers it reports.
        is_down: Whether its node is down.
        withholds: Whether a single active consumer gets all its messages.
    """

    name: str
    arguments: dict = field(default_factory=dict)
    durable: bool = True
    auto_delete: bool = False
    owner: object = None
    workers: int = 0
    is_down: bool = False
    withholds: bool = False
    length_max: float = inf
    bytes_max: float = inf
    rejects_overflow: bool = False
    messages: list = field(default_factory=list)
    consumers: list = field(default_factory=list)

    def __post_init__(self):
        self.length_max = min(self.length_max, self.arguments.get("x-max-length", inf))
        self.rejects_overflow |= REJECTS.items() <= self.arguments.items()

    def add(self, body=b"", key=None, **properties):
        self.messages.append(Stored(body, properties, key=key or self.name))

    def add_tasks(self, *ids, key=None):
        for each in ids:
            self.add(b"[[], {}, {}]", key, application_headers={"id": each, "task": "mail"})
        return self

    def ids(self):
        return [each.headers.get("id") for each in self.messages]

    def accept(self, message):
        self.messages.append(message)
        while len(self.messages) > self.length_max or (
            self.bytes_max < inf and sum(len(it.body) for it in self.messages) > self.bytes_max
        ):
            self.messages.pop(-1 if self.rejects_overflow else 0)
        return message in self.messages[-1:] or not self.rejects_overflow


@dataclass(eq=False)
class _Consumer:
    session: object
    tag: str
    no_ack: bool
    is_exclusive: bool
    prefetch: float
    held: int = 0


class RabbitMQ:
    """One virtual host. A wait that finds nothing advances the clock.

    Attributes:
        asked: Each method that a client has sent, with its first name, if it has one.
        forbidden: The queues and exchanges that the user may not use.
        policy: The bounds of each queue that a client declares.
        before: What happens before a method is answered, by its name. It may raise a ``Refusal``.
        on_publish: Functions that see the messages of an exchange, by its name.
        refusal: The error of each attempt to connect, if any.
    """

    url = RABBITMQ.url

    def __init__(self, clock):
        self.queues = {}
        self.exchanges = {"": "direct"}
        self.bindings = set()
        self.asked = []
        self.published = []
        self.forbidden = set()
        self.policy = {}
        self.before = {}
        self.on_publish = {}
        self.on_silence = clock.advance
        self.connections = []
        self.attempts = 0
        self.refusal = None
        self.has_alarm = False
        self.has_heartbeats = True
        self.connection_class = type("Connection", (_Connection,), {"server": self})

    def queue(self, name, arguments=None, **details):
        self.queues[name] = Queue(name, dict(arguments or {}), **details)
        return self.queues[name]

    def names_in(self, method):
        return [name for each, name in self.asked if each == method]

    def cut(self):
        """Drop all connections, as a network does."""
        for each in list(self.connections):
            each.end()

    def end_alarm(self):
        """Take the messages that the connections have sent during the alarm."""
        self.has_alarm = False
        for each in self.connections:
            if each.held_up:
                each.inbox.append((0, spec.Connection.Unblocked, (), None))
            while each.held_up:
                each.held_up.pop(0)()

    def route(self, message):
        """Return whether any queue is bound to a message's route, and whether all accept it."""
        self.published.append(message)
        if message.exchange in self.on_publish:
            self.on_publish[message.exchange](message)
        properties = deepcopy(message.properties)
        blind = (properties.get("application_headers") or {}).pop("BCC", ())
        keys = {message.key, *message.headers.get("CC", ()), *blind}
        is_fanout = self.exchanges[message.exchange] == "fanout"
        names = {
            queue
            for queue, exchange, key in self.bindings
            if exchange == message.exchange and (is_fanout or key in {"#", *keys})
        }
        queues = [self.queues[it] for it in (names if message.exchange else keys) & {*self.queues}]
        copies = (Stored(message.body, properties, message.exchange, message.key) for _ in queues)
        accepted = list(map(Queue.accept, queues, copies))
        self.deliver()
        return bool(queues), all(accepted)

    def deliver(self):
        for queue in self.queues.values():
            for consumer in queue.consumers:
                while queue.messages and consumer.held < consumer.prefetch and not queue.withholds:
                    consumer.session.deliver(queue, consumer)

    def delete(self, name):
        """Delete a queue, and tell its consumers."""
        for consumer in self.queues.pop(name).consumers:
            consumer.session.send(spec.Basic.Cancel, consumer.tag)


class _Session:
    """The server's end of one channel, with a function for each method of AMQP."""

    def __init__(self, channel):
        self.number = channel.channel_id
        self.connection = channel.connection
        self.server = channel.connection.server
        self.is_open = True
        self.prefetch = inf
        self.tags = count(1)
        self.unacknowledged = {}
        self.confirms = None
        self.transaction = None

    def send(self, method, *arguments, content=None):
        self.connection.inbox.append((self.number, method, arguments, content))

    def answer(self, method, arguments):
        name = _NAMES[method]
        subject = next((each for each in arguments if isinstance(each, str)), None)
        self.server.asked.append((name, subject))
        try:
            self.server.before.get(name, lambda _: None)(subject)
            self.require_permission(subject)
            getattr(self, name)(*arguments)
        except Refusal as refusal:
            self.end()
            self.send(spec.Channel.Close, *refusal.args, *method)
        self.server.deliver()

    def end(self):
        self.is_open = False
        self.remove_consumers(lambda each: each.session is self)
        for tag in list(self.unacknowledged):
            self.basic_reject(tag, requeue=True)

    def settle(self, tag):
        queue, message, consumer = self.unacknowledged.pop(tag)
        if consumer:
            consumer.held -= 1
        return queue, message

    def remove_consumers(self, is_meant):
        for queue in list(self.server.queues.values()):
            left = [each for each in queue.consumers if not is_meant(each)]
            if queue.auto_delete and queue.consumers and not (left or queue.workers):
                del self.server.queues[queue.name]
            queue.consumers = left

    def take(self, queue, no_ack, consumer=None):
        message = queue.messages.pop(0)
        message.deliveries += 1
        tag = next(self.tags)
        if not no_ack:
            self.unacknowledged[tag] = queue, message, consumer
        return (tag, message.deliveries > 1, message.exchange, message.key), message.as_message()

    def deliver(self, queue, consumer):
        consumer.held += not consumer.no_ack
        details, message = self.take(queue, consumer.no_ack, consumer)
        self.send(spec.Basic.Deliver, consumer.tag, *details, content=message)

    def queue_named(self, name):
        queue = self.server.queues.get(name)
        if queue is None:
            raise Refusal(404, f"NOT_FOUND - no queue '{name}' in vhost '/'")
        if queue.is_down:
            raise Refusal(404, f"NOT_FOUND - home node of queue '{name}' is down or inaccessible")
        if queue.owner not in (None, self.connection):
            raise Refusal(405, f"RESOURCE_LOCKED - cannot obtain exclusive access to '{name}'")
        return queue

    def require_permission(self, name):
        if name in self.server.forbidden:
            raise Refusal(403, f"ACCESS_REFUSED - access to queue '{name}' refused")

    def require_exchange(self, name):
        if name not in self.server.exchanges:
            raise Refusal(404, f"NOT_FOUND - no exchange '{name}' in vhost '/'")

    def channel_open(self, _reserved):
        self.send(spec.Channel.OpenOk)

    def channel_close(self, *_reason):
        self.end()
        self.send(spec.Channel.CloseOk)

    def exchange_declare(self, _ticket, name, kind, passive, *_flags):
        if passive:
            self.require_exchange(name)
        elif self.server.exchanges.setdefault(name, kind) != kind:
            raise Refusal(406, f"PRECONDITION_FAILED - inequivalent arg 'type' for '{name}'")
        self.send(spec.Exchange.DeclareOk)

    def exchange_delete(self, _ticket, name, *_flags):
        self.server.exchanges.pop(name, None)
        self.send(spec.Exchange.DeleteOk)

    def queue_declare(self, _ticket, name, passive, durable, exclusive, auto_delete, _wait, given):
        flags = {"durable": durable, "auto_delete": auto_delete}
        if not passive and name not in self.server.queues:
            owner = self.connection if exclusive else None
            self.server.queue(name, given, owner=owner, **flags, **self.server.policy)
        queue = self.queue_named(name)
        if not passive:
            _compare(queue, {**flags, **(given or {})})
        consumers = len(queue.consumers) + queue.workers
        self.send(spec.Queue.DeclareOk, name, len(queue.messages), consumers)

    def queue_bind(self, _ticket, name, exchange, key, *_flags):
        self.require_exchange(exchange)
        self.server.bindings.add((self.queue_named(name).name, exchange, key))
        self.send(spec.Queue.BindOk)

    def queue_purge(self, _ticket, name, _wait):
        messages = self.queue_named(name).messages
        self.send(spec.Queue.PurgeOk, len(messages))
        messages.clear()

    def queue_delete(self, _ticket, name, *_flags):
        self.send(spec.Queue.DeleteOk, 0)  # before its consumers are told
        if name in self.server.queues:
            self.server.delete(name)

    def basic_qos(self, _size, prefetch, _is_global):
        self.prefetch = prefetch or inf
        self.send(spec.Basic.QosOk)

    def basic_consume(self, _ticket, name, tag, _no_local, no_ack, exclusive, no_wait, _arguments):
        queue = self.queue_named(name)
        is_used = queue.consumers or queue.workers
        if (exclusive and is_used) or any(each.is_exclusive for each in queue.consumers):
            raise Refusal(403, f"ACCESS_REFUSED - queue '{name}' in vhost '/' in exclusive use")
        tag = tag or f"amq.ctag-{next(_ORDER)}"
        queue.consumers.append(_Consumer(self, tag, no_ack, exclusive, self.prefetch))
        if not no_wait:
            self.send(spec.Basic.ConsumeOk, tag)

    def basic_cancel(self, tag, no_wait):
        self.remove_consumers(lambda each: each.session is self and each.tag == tag)
        if not no_wait:
            self.send(spec.Basic.CancelOk, tag)

    def basic_get(self, _ticket, name, no_ack):
        queue = self.queue_named(name)
        if queue.messages:
            details, message = self.take(queue, no_ack)
            self.send(spec.Basic.GetOk, *details, len(queue.messages), content=message)
        else:
            self.send(spec.Basic.GetEmpty, "")

    def basic_ack(self, tag, multiple):
        if self.transaction is not None:
            self.transaction.append(lambda: self.acknowledge(tag, multiple))
        else:
            self.acknowledge(tag, multiple)

    def acknowledge(self, tag, multiple):
        if tag not in self.unacknowledged:
            raise Refusal(406, f"PRECONDITION_FAILED - unknown delivery tag {tag}")
        for each in [it for it in self.unacknowledged if it <= tag] if multiple else [tag]:
            self.settle(each)
        return True

    def basic_reject(self, tag, requeue):
        queue, message = self.settle(tag)
        if requeue:
            insort(queue.messages, message, key=lambda each: each.position)

    def basic_publish(self, _ticket, exchange, key, mandatory, _immediate, content):
        self.require_exchange(exchange)
        body = content.body
        if isinstance(body, str):
            body = body.encode(content.properties.get("content_encoding", "utf-8"))
        message = Stored(body, deepcopy(content.properties), exchange, key)
        if self.transaction is not None:
            self.transaction.append(lambda: self.publish(message, mandatory))
            return
        if self.server.has_alarm:
            self.connection.inbox.append((0, spec.Connection.Blocked, (), None))
            self.connection.held_up.append(lambda: self.publish_and_confirm(message, mandatory))
        else:
            self.publish_and_confirm(message, mandatory)

    def publish_and_confirm(self, message, mandatory):
        is_accepted = self.publish(message, mandatory)
        if self.confirms:
            self.confirm(spec.Basic.Ack if is_accepted else spec.Basic.Nack)

    def publish(self, message, mandatory):
        is_routed, is_accepted = self.server.route(message)
        if mandatory and not is_routed:
            route = message.exchange, message.key
            self.send(spec.Basic.Return, 312, "NO_ROUTE", *route, content=message.as_message())
        return is_accepted

    def confirm(self, method):
        """Like RabbitMQ, answer for several messages at once if their fate is the same."""
        inbox = self.connection.inbox
        is_further = bool(inbox) and inbox[-1][:2] == (self.number, method)
        if is_further:
            inbox.pop()
        self.send(method, next(self.confirms), is_further)

    def confirm_select(self, _no_wait):
        self.confirms = self.confirms or count(1)
        self.send(spec.Confirm.SelectOk)

    def tx_select(self):
        self.transaction = []
        self.send(spec.Tx.SelectOk)

    def tx_rollback(self):
        self.transaction = []
        self.send(spec.Tx.RollbackOk)

    def tx_commit(self):
        outcomes = [step() for step in self.transaction]
        self.transaction = []
        if not all(outcomes):
            raise Refusal(406, "PRECONDITION_FAILED - partial tx completion")
        self.send(spec.Tx.CommitOk)


def _compare(queue, given):
    usual = {"x-queue-type": "classic"}
    flags = {"durable": queue.durable, "auto_delete": queue.auto_delete}
    current = flags | usual | queue.arguments
    given = usual | given
    # RabbitMQ names the type only if the other arguments agree.
    for name in sorted(current | given, key=usual.__contains__):
        if current.get(name) != given.get(name):
            raise Refusal(
                406,
                f"PRECONDITION_FAILED - inequivalent arg '{name}' for queue '{queue.name}' in "
                f"vhost '/': received {_text(given.get(name))} "
                f"but current is {_text(current.get(name))}",
            )


def _text(value):
    return "none" if value is None else f"'{str(value).lower()}'"


def frames_of(channel, _method, payload, content):
    """Return a method and its message as they are on the wire. A frame has 100 bytes of a body."""
    frames = [(1, payload)]
    if content is not None:
        body = content.body
        frames.append((2, pack(">HHQ", 60, 0, len(body)) + content._serialize_properties()))
        frames += [(3, body[at : at + 100]) for at in range(0, len(body), 100)]
    return b"".join(pack(">BHI", kind, channel, len(it)) + it + b"\xce" for kind, it in frames)


class _Channel(pyamqp.Channel):
    def send_method(self, sig, layout="", args=(), content=None, wait=None, returns_tuple=False):
        self.connection.require_open()
        dumps(layout, args)  # like py-amqp, fail for what AMQP cannot encode
        if content is not None:
            content._serialize_properties()
        sessions = self.connection.sessions
        if sig == spec.Channel.Open:
            sessions[self.channel_id] = _Session(self)
        if sessions[self.channel_id].is_open:
            arguments = args if content is None else (*args, content)
            sessions[self.channel_id].answer(sig, arguments)
        elif sig == spec.Channel.Close:
            sessions[self.channel_id].send(spec.Channel.CloseOk)
        return self.wait(wait, returns_tuple=returns_tuple) if wait else None


class _Connection(pyamqp.Connection):
    Channel = _Channel

    def connect(self, callback=None):
        self.server.attempts += 1
        if self.server.refusal is not None:
            raise self.server.refusal
        self.inbox = deque()
        self.held_up = []
        self.frame_writer = pytest.fail  # methods pass no frames, so there are none to write
        self.sessions = {}
        self.server_properties = {"product": "RabbitMQ", "version": "3.10.8", "cluster_name": "c1"}
        self.on_inbound_frame = frame_handler(self, self.on_inbound_method)
        self.transport = SimpleNamespace(
            connected=True,
            having_timeout=self.socket_with,
            close=self.end,
            sock=SimpleNamespace(settimeout=lambda _seconds: None),
            write=len,
            _read_buffer=b"",
        )
        self.server.connections.append(self)

    def require_open(self):
        if self not in self.server.connections:
            raise ConnectionResetError(104, "Connection reset by peer")

    def socket_with(self, timeout):
        sock = SimpleNamespace(recv=lambda _size: frames_of(*self.next_method(timeout)))
        return nullcontext(sock)

    def drain_events(self, timeout=None):
        self.on_inbound_method(*self.next_method(timeout))

    def next_method(self, timeout):
        self.require_open()
        if not self.inbox:
            if timeout is None:
                pytest.fail("the client waits for an answer that never comes")
            self.server.on_silence(timeout)
        if not self.inbox:
            raise TimeoutError
        number, method, arguments, content = self.inbox.popleft()
        layout = self.channels[number]._METHODS[method].args
        payload = pack(">HH", *method) + (dumps(layout, arguments) if layout else b"")
        return number, method, payload, content

    def heartbeat_tick(self, rate=2):
        if not self.server.has_heartbeats:
            raise ConnectionError("Too many heartbeats missed")

    def close(self):
        self.collect()

    def end(self):
        if self in self.server.connections:
            self.server.connections.remove(self)
            for session in self.sessions.values():
                session.end()
            for queue in [it for it in self.server.queues.values() if it.owner is self]:
                del self.server.queues[queue.name]
