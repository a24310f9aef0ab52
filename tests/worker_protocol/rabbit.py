"""The queues, consumers and confirms of a RabbitMQ in memory, behind the calls of py-amqp."""

import socket
from collections import defaultdict
from itertools import count
from types import SimpleNamespace

from amqp import Message, spec
from amqp.exceptions import AccessRefused, MessageNacked, NotFound
from amqp.protocol import queue_declare_ok_t
from amqp.transport import TCPTransport
from kombu.transport import pyamqp

from tests.doubles import double


class Rabbit:
    """Messages do not expire.

    Attributes:
        forbidden: The queues that may not be declared.
        full: The queues that refuse messages.
        declared: The name in each declaration.
    """

    def __init__(self):
        self.queues = {}
        self.consumers = defaultdict(set)
        self.bindings = {}
        self.forbidden = set()
        self.full = set()
        self.declared = []
        self.has_alarm = False
        self.tags = count(1)

    def add(self, exchange, key, message):
        name = self.bindings.get(exchange, key)
        if name in self.queues and name not in self.full:
            copy = Message(message.body, **message.properties)
            copy.body_size = len(message.body)
            copy.delivery_info = {"exchange": exchange, "routing_key": key, "redelivered": False}
            self.queues[name].append(copy)
        return name not in self.full

    def bodies(self, name):
        return [each.body.decode() for each in self.queues[name]]


class Connection:
    transport = SimpleNamespace(driver_type="amqp")

    def __init__(self, rabbit):
        self.rabbit = rabbit
        self.connection = SimpleNamespace(
            sock=double(socket.socket),
            transport=double(TCPTransport),
            frame_writer=None,
            frame_max=4096,
        )
        self.unread = []  # what has been published, and is not confirmed yet
        self.heartbeats = 0
        self._is_blocked = False

    def channel(self):
        return Channel(self)

    def heartbeat_check(self):
        self.heartbeats += 1

    def drain_events(self, timeout=None):
        if self.unread and self.rabbit.has_alarm and not self._is_blocked:
            self._is_blocked = True
            self.connection.on_blocked("low on memory")
        elif self._is_blocked and not self.rabbit.has_alarm:
            self._is_blocked = False
            self.connection.on_unblocked()
        elif self.unread and not self._is_blocked:
            self.unread.pop(0)()
        else:
            raise TimeoutError


class Channel:
    no_ack_consumers = ()

    def __init__(self, connection):
        self._connection = connection
        self._rabbit = connection.rabbit
        self._taken = {}
        self._consumed = {}
        self._numbers = None
        self.callbacks = {}
        self.events = defaultdict(set)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def close(self):
        for tag in reversed(list(self._taken)):
            self.basic_reject(tag, requeue=True)
        for tag in list(self._consumed):
            self.basic_cancel(tag)

    def queue_declare(self, name, passive=False, **_):
        rabbit = self._rabbit
        rabbit.declared.append(name)
        if name in rabbit.forbidden:
            raise AccessRefused(f"access to {name} refused", spec.Queue.Declare)
        if passive and name not in rabbit.queues:
            raise NotFound(f"no queue {name}", spec.Queue.Declare)
        length = len(rabbit.queues.setdefault(name, []))
        return queue_declare_ok_t(name, length, len(rabbit.consumers[name]))

    def queue_delete(self, name, **_):
        del self._rabbit.queues[name]

    def queue_bind(self, name, exchange):
        self._rabbit.bindings[exchange] = name

    def exchange_declare(self, *_, **__):
        """An exchange is only its binding."""

    basic_qos = exchange_declare

    def basic_consume(self, name, callback=None, no_ack=False, tag=None):
        if name not in self._rabbit.queues:
            raise NotFound(f"no queue {name}", spec.Basic.Consume)
        tag = tag or str(next(self._rabbit.tags))
        self._consumed[tag] = name
        self._rabbit.consumers[name].add((self, tag))
        while not no_ack and (message := self.basic_get(name)):
            callback(message)
        return tag

    def basic_cancel(self, tag):
        self._rabbit.consumers[self._consumed.pop(tag)].remove((self, tag))

    def send_method(self, method, _format, arguments):
        if method == spec.Basic.Consume:
            self.basic_consume(arguments[1], no_ack=True, tag=arguments[2])
        else:
            self.basic_cancel(arguments[0])

    def basic_get(self, name, no_ack=False):
        if not self._rabbit.queues[name]:
            return None
        message = self._rabbit.queues[name].pop(0)
        message.delivery_info["delivery_tag"] = next(self._rabbit.tags)
        if not no_ack:
            self._taken[message.delivery_tag] = (name, message)
        return message

    def basic_ack(self, tag):
        del self._taken[tag]

    def basic_reject(self, tag, requeue):
        name, message = self._taken.pop(tag)
        self._rabbit.queues[name].insert(0, message)

    def confirm_select(self):
        self._numbers = count(1)

    def _basic_publish(self, message, exchange, key, mandatory):
        def store():
            event = "basic_ack" if self._rabbit.add(exchange, key, message) else "basic_nack"
            for handler in self.events[event] if self._numbers else ():
                handler(next(self._numbers), False)

        self._connection.unread.append(store)

    def basic_publish_confirm(self, message, exchange="", routing_key="", timeout=None):
        if not self._rabbit.add(exchange, routing_key, message):
            raise MessageNacked

    def prepare_message(self, *args, **kwargs):
        return pyamqp.Channel.prepare_message(self, *args, **kwargs)

    def message_to_python(self, raw):
        return pyamqp.Message(raw, channel=self)
