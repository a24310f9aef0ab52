"""A worker with the reliable fetch, and doubles of its channel and its links."""

import json
from math import inf
from types import SimpleNamespace
from unittest.mock import MagicMock, Mock

from kombu.transport import virtual
from kombu.utils.scheduling import round_robin_cycle
from redis import ResponseError

from cyme.inside.worker.deliveries import _Delivered
from cyme.inside.worker.fetching import addition, messages
from cyme.inside.worker.fetching.starts import Starts
from cyme.worker_protocol.sessions import scripts
from cyme.worker_protocol.sessions.store import Keys, SessionStore

KEYS = Keys(*Keys._fields)
TEXT = '{"id": "t1"}'


class Scene:
    """A worker with two slots and the queues ``celery`` and ``mail``.

    Attributes:
        sent: The commands without an answer, each as its name or script, arguments and callback.
        delivered: The messages that Celery has got.
    """

    def __init__(self, app):
        self.sent, self.delivered, self.links = [], [], []
        self.store = MagicMock(SessionStore, extension_period_s=600, refusal=None)
        self.store.keys_of.return_value = KEYS
        self.store.renew.return_value = True, None
        self.channel = channel = MagicMock(
            ResponseError=ResponseError,
            global_keyprefix="",
            priority_steps=[0],
            visibility_timeout=3600,
            queue_order_strategy="round_robin",
            _q_for_pri=lambda queue, _: queue,
        )
        channel.active_queues = channel._active_queues = ["celery", "mail"]
        channel._queue_cycle = round_robin_cycle(["celery", "mail"])
        channel.qos = virtual.QoS(channel, 8)
        channel.qos._on_collect.cancel()
        channel.connection._deliver = self.deliver
        self.consumer = Mock(app=app, restart_count=0, connection_errors=(ConnectionError,))
        self.consumer.task_consumer.channel = channel
        self.consumer.controller.max_concurrency = 2
        self.consumer.pool.uses_semaphore = False
        self.kombu = Mock()  # the methods that the addition replaces

    def start(self, *, can_block=False):
        self.messages = messages.Messages("w1@box")
        self.fetching = addition.Fetching(json, self.messages, can_block=can_block)
        self.gate = Starts(self.messages, self.fetching, (ConnectionError,), is_solo=False)
        self.connect()

    def connect(self):
        self.fetching.stop()
        self.sent.clear()
        self.fetching.start(self.consumer)

    def new_link(self, _pool, on_push=None):
        def send(words, on_reply=None):
            name, *rest = (words[1], *words[3 + len(KEYS) :]) if words[0] == "EVAL" else words
            self.sent.append((name, rest, on_reply))

        self.links.append(Mock(send=send, post=send, on_push=on_push, silent_since=inf))
        self.links[-1].is_readable.return_value = False
        return self.links[-1]

    def deliver(self, fields, queue):
        raw = _Delivered(fields)
        raw.queue = queue
        message = SimpleNamespace(_raw=raw, channel=self.channel, properties={})
        self.fetching.append(self.kombu.append, self.channel.qos, message, "kombu's tag")
        self.delivered.append(message)

    def answer(self, name, reply):
        """Answer the latest command of a name, and return its arguments."""
        self.fetching.fetcher.ask()
        *_, command = (each for each in self.sent if each[0] == name)
        self.sent.remove(command)
        command[2](reply)
        return command[1]

    def asked(self):
        """Make a pass of the loop, and return the commands of that pass by their names."""
        count = len(self.sent)
        self.fetching.fetcher.ask()
        return {name: arguments for name, arguments, _ in self.sent[count:]}

    def take(self):
        self.answer(scripts.TAKE, [[[1, TEXT]], []])
        return self.delivered[-1].delivery_tag

    def wait(self, moved, claim):
        self.answer(scripts.TAKE, [[], [1, 2]])
        assert self.answer("BRPOPLPUSH", moved) == ["celery", "inboxes.celery", 5]
        return self.answer(scripts.CLAIM, claim)[-2]

    def admit(self, tag):
        (message,) = (each for each in self.delivered if each.delivery_tag == tag)
        return self.gate.admit(Mock(message=message, acknowledged=False, _already_cancelled=False))

    def acknowledge(self, tag):
        self.fetching.acknowledge(self.kombu.ack, self.channel.qos, tag)
