"""Celery's real consumer and requests on a broker in memory. The test takes each step."""

import os
import socket
import threading
from contextlib import suppress
from functools import partial
from types import SimpleNamespace
from unittest.mock import patch

import amqp
import celery
from celery import signals
from celery.concurrency.base import BasePool
from celery.exceptions import Reject
from celery.utils.imports import symbol_by_name
from celery.worker import state
from celery.worker.control import Panel
from kombu import Connection
from kombu.asynchronous.semaphore import LaxBoundedSemaphore
from kombu.asynchronous.timer import Timer
from kombu.common import QoS
from kombu.transport import pyamqp

from cyme.inside.worker.hooks import Hooks, Points
from cyme.inside.worker.life import lifecycle
from cyme.inside.worker.outbox.addition import Timing
from tests.doubles import double, stub


class _Interrupted(BaseException):
    """Ends the endless loop of a thread."""


class Clock:
    """Takes the place of the module ``time``."""

    now = 1000.0

    def monotonic(self):
        return self.now

    time = monotonic

    def sleep(self, seconds):
        self.now += seconds

    def pauses_of(self, loop, count, meanwhile=lambda: None):
        """Run a loop until it ends or has slept so often, and return the length of each sleep."""
        pauses = []

        def sleep(seconds):
            if len(pauses) == count:
                raise _Interrupted
            pauses.append(seconds)
            self.now += seconds
            meanwhile()

        with patch.object(self, "sleep", sleep), suppress(_Interrupted):
            loop()
        return pauses


class Threads:
    """Takes the place of ``threading``. The test runs what is ``started``."""

    def __init__(self):
        self.started = []

    def __getattr__(self, name):
        return getattr(threading, name)

    def Thread(self, target, args=(), *, daemon, name=None):  # noqa: N802 - as in threading
        assert daemon, "the thread would keep a stopped worker alive"
        return double(threading.Thread, start=lambda: self.start_new_thread(target, args))

    def start_new_thread(self, target, args):
        self.started.append(partial(target, *args))

    def native(self, module, name):
        """Take the place of ``native_threads.native``."""
        return getattr(self if name == "start_new_thread" else module, name)


def timer_double():
    """Return a timer that never fires."""
    timer = double(Timer)
    timer.call_after.return_value = double(Timer.Entry)
    timer.call_repeatedly.return_value = double(Timer.Entry)
    return timer


class Job(SimpleNamespace):
    """Celery keeps a weak reference to it."""


class Pool(BasePool):
    """Begins a task at once, as a pool of processes does, and runs its code at ``finish``."""

    uses_semaphore = True

    def on_start(self):
        self.jobs = []

    def on_apply(self, target, args, kwargs, *, accept_callback, callback, **_):
        self.jobs.append(job := Job(finish=lambda: callback(target(*args, **kwargs))))
        accept_callback(None, 1.0)
        return job

    def finish(self):
        while self.jobs:
            self.jobs.pop(0).finish()


class Events:
    enabled = True
    hostname = "w1@box"
    groups = None

    def __init__(self, connection):
        self.connection, self.mutex, self.sent = connection, threading.Lock(), []
        self.cyme_timing = double(Timing, reveal=lambda *_: False)  # no event waits

    def send(self, kind, **fields):
        self.sent.append((kind, fields))

    def flush(self):
        """Each event is sent already."""

    def of(self, kind):
        return [fields for each, fields in self.sent if each == kind]


class Worker:
    """Its task ``pay`` succeeds, unless the argument is ``fail``, ``retry`` or ``reject``.

    Attributes:
        waiting: The requests that wait for a slot.
        ran: The ids of the tasks whose code has run.
    """

    hostname = "w1@box"
    state = state
    pidlock = None
    max_concurrency = None
    concurrency = 2
    prefetch_multiplier = 4
    autoscaler = None
    use_eventloop = False
    task_events = True

    def __init__(self):
        self.app = celery.Celery(broker="memory://", backend="disabled", set_as_current=False)
        self.app.conf.broker_transport_options = {"polling_interval": 0}
        self.connection = self.app.connection_for_read()
        self.channel = self.connection.default_channel
        self.consumer_cls, self.pool_cls = self.app.conf.worker_consumer, Pool
        self.events = Events(self.connection)
        self.semaphore = double(LaxBoundedSemaphore)
        self.points = Points()
        self.timer = timer_double()
        self.waiting, self.ran = [], []

        @self.app.task(name="pay", bind=True, shared=False, lazy=False)
        def pay(task, outcome="", **_):
            self.ran.append(task.request.id)
            if outcome == "retry":
                raise task.retry(queue="elsewhere", connection=self.connection)
            if error := {"fail": KeyError, "reject": Reject}.get(outcome):
                raise error

    def install(self, *installs):
        for install in installs:
            hooks = Hooks(self, self.points)
            install(hooks)
            hooks.apply()

    def start(self, *installs):
        self.install(*installs)
        self.pool = self.pool_cls(self.concurrency, app=self.app)
        self.pool.start()
        consumer = self.consumer = symbol_by_name(self.consumer_cls)(
            self.waiting.append,
            hostname=self.hostname,
            pool=self.pool,
            app=self.app,
            timer=self.timer,
            initial_prefetch_count=self.concurrency * self.prefetch_multiplier,
            prefetch_multiplier=self.prefetch_multiplier,
            controller=self,
        )
        consumer.connection, consumer.event_dispatcher = self.connection, self.events
        consumer.qos = double(QoS)
        consumer.update_strategies()
        consumer.task_consumer = self.app.amqp.TaskConsumer(
            self.channel, on_message=consumer.create_task_handler()
        )
        consumer.task_consumer.consume()
        for step in self.app.steps["consumer"]:
            step(consumer).start(consumer)

    def step(self, blueprint):
        """Return the one boot step that the additions have given the worker or its consumer."""
        (step,) = (each for each in self.app.steps[blueprint] if not hasattr(each, "life"))
        return step(self)

    def life_step(self, blueprint):
        (step,) = (each for each in self.app.steps[blueprint] if hasattr(each, "life"))
        return step(self)

    def announce(self, event, *arguments):
        self.points.life.announce(event, *arguments)

    def announce_in_fork(self):
        """Let a new process of the pool send Celery's signal."""
        with patch.object(lifecycle, "os", double(os, getpid=lambda: os.getpid() + 1)):
            signals.worker_process_init.send(None)

    def pretend_transport(self, driver_type, channel_class=None):
        """Make each new connection the same double of another broker, and return that."""
        connection = double(Connection, transport_options={}, alt=[])
        connection.connection_errors = connection.channel_errors = ()
        connection.channel.return_value = double(pyamqp.Channel)
        connection.connection = double(
            amqp.Connection, channel=connection.channel, sock=double(socket.socket)
        )
        connection.ensure_connection.return_value = connection
        connection.connect.return_value = connection.connection
        connection.transport = SimpleNamespace(driver_type=driver_type, Channel=channel_class)
        connection.get_transport_cls.return_value = connection.transport
        stub(self.app, "connection_for_read", return_value=connection)
        return connection

    def receive(self, uuid, *args, name="pay", **options):
        self.app.send_task(name, args, task_id=uuid, connection=self.connection, **options)
        self.read()

    def receive_raw(self, body, **options):
        self.connection.Producer().publish(body, routing_key="celery", **options)
        self.read()

    def read(self):
        with suppress(TimeoutError):
            while True:
                self.connection.drain_events(timeout=0)

    def begin(self):
        while self.waiting:
            with suppress(celery.exceptions.TaskRevokedError):
                self.waiting.pop(0).execute_using_pool(self.pool)

    def work(self):
        self.begin()
        self.pool.finish()

    def ask(self, command, **arguments):
        panel = SimpleNamespace(app=self.app, consumer=self.consumer, hostname=self.hostname)
        return Panel.data[command](panel, **arguments)

    def unacknowledged(self):
        self.consumer.perform_pending_operations()
        messages = self.channel.qos._delivered.values()
        return [each.headers.get("id") for each in messages if not each.acknowledged]

    def queued(self):
        return [each["headers"]["id"] for each in self.channel._queue_for("celery").queue]
