"""A worker with the reliable fetch, and doubles of its channel and its links."""

import json
from contextlib import nullcontext
from math import inf
from types import SimpleNamespace

from billiard.pool import ApplyResult
from celery import Task
from celery.concurrency.asynpool import AsynPool
from celery.concurrency.base import BasePool
from celery.worker import WorkController
from celery.worker.consumer import Consumer
from celery.worker.request import Request
from kombu import Consumer as TaskConsumer
from kombu.transport import redis as kombu_redis
from kombu.transport import virtual
from kombu.utils.eventio import _poll
from kombu.utils.scheduling import round_robin_cycle
from redis import ConnectionPool, Redis, ResponseError

from cyme.inside.worker.deliveries import _Delivered
from cyme.inside.worker.fetching import addition, messages
from cyme.inside.worker.fetching.link import Link
from cyme.inside.worker.fetching.starts import Starts
from cyme.inside.worker.life.lifecycle import Life
from cyme.worker_protocol.sessions import scripts
from cyme.worker_protocol.sessions.store import Keys, SessionStore
from tests.additions.worker import timer_double
from tests.doubles import double, recorder

KEYS = Keys(*Keys._fields)
TEXT = '{"id": "t1"}'


def request_with(message, *, acks_late=True):
    task = double(Task, acks_late=acks_late)
    job = double(ApplyResult)
    return double(
        Request,
        message=message,
        task=task,
        acknowledged=False,
        _already_cancelled=False,
        _apply_result=lambda: job,
    )


class Scene:
    """A worker with two slots and the queues ``celery`` and ``mail``.

    Attributes:
        sent: The commands without an answer, each as its name or script, arguments and callback.
        delivered: The messages that Celery has got.
    """

    def __init__(self, app):
        self.sent, self.delivered, self.links = [], [], []
        self.store = double(SessionStore, extension_period_s=600, refusal=None)
        self.life = Life()
        self.store.earlier_sessions.return_value = []
        self.store.keys_of.return_value = KEYS
        self.store.renew.return_value = True, None
        self.store.unrecorded.return_value = []
        self.channel = channel = double(
            kombu_redis.Channel,
            ResponseError=ResponseError,
            global_keyprefix="",
            priority_steps=[0],
            active_fanout_queues=set(),
            async_pool=double(ConnectionPool),
            visibility_timeout=3600,
            queue_order_strategy="round_robin",
            _q_for_pri=lambda queue, _: queue,
        )
        channel.active_queues = channel._active_queues = ["celery", "mail"]
        channel._queue_cycle = round_robin_cycle(["celery", "mail"])
        channel.qos = virtual.QoS(channel, 8)
        channel.qos._on_collect.cancel()
        poller = double(kombu_redis.MultiChannelPoller, poller=double(_poll), _chan_to_sock={})
        channel.connection = double(kombu_redis.Transport, cycle=poller, _deliver=self.deliver)
        channel.conn_or_acquire.return_value = nullcontext(double(Redis))
        channel._get_pool.return_value = double(ConnectionPool, connection_kwargs={})
        self.consumer = double(
            Consumer, app=app, restart_count=0, connection_errors=(ConnectionError,)
        )
        self.consumer.timer = timer_double()
        self.consumer.task_consumer = double(TaskConsumer, channel=channel, queues=[])
        self.consumer.controller = double(WorkController)
        self.consumer.controller.max_concurrency = 2  # a boot step adds it
        self.consumer.pool = double(BasePool, uses_semaphore=False, _pool=double(AsynPool))
        self.kombu = recorder(kombu_redis.QoS)  # the methods that the addition replaces
        self.kombu.brpop = recorder(kombu_redis.MultiChannelPoller._register_BRPOP)

    def start(self, *, can_block=False):
        self.messages = messages.Messages("w1@box")
        self.fetching = addition.Fetching(json, self.messages, self.life, can_block=can_block)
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

        self.links.append(double(Link, send=send, post=send, _on_push=on_push, silent_since=inf))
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
        return self.gate.admit(request_with(message))

    def acknowledge(self, tag):
        self.fetching.acknowledge(self.kombu.ack, self.channel.qos, tag)
