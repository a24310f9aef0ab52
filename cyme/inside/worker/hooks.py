"""The one module that changes Celery. Additions subscribe to its points, or extend its parts.

Most changes use what Celery offers: signals, boot steps, remote control commands, and subclasses of
the consumer, the pool and the autoscaler. ``wrap`` replaces a function, where nothing else reaches.

==================  ===============================================================================
point               when its subscribers run
==================  ===============================================================================
message received    the consumer has a message, and Celery has not looked at it
before start        the pool is about to start a task (``gate``)
event sent          a request sends an event, also in a worker that has events turned off;
                    ``task-received`` only if they are on
task failed         a request has an exception, also for a retry
lifecycle event     the worker starts, forks, connects or stops (``life``)
==================  ===============================================================================
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from copy import copy
from functools import partial, reduce, wraps
from importlib import import_module
from typing import Any
from weakref import ref

from cyme.inside.worker.gate import Gate, GatedPool
from cyme.inside.worker.life import steps
from cyme.inside.worker.life.lifecycle import Life, LifecycleEvent

_RECEIVED = "task-received"
_SOLO = "celery.concurrency.solo"

# Every addition imports this module. So it looks up a name of Celery only for those that need it.
_REQUEST = "celery.worker.request:Request"
_COMMANDS = "celery.worker.control:Panel.data"
_INSPECT_COMMAND = "celery.worker.control:inspect_command"
_TASK_RECEIVED = "celery.signals:task_received"
_PROCESS_INIT = "celery.signals:worker_process_init"
_SHUTTING_DOWN = "celery.signals:worker_shutting_down"
_GET_POOL = "celery.concurrency:get_implementation"


class Points:
    """The subscribers of one worker's points, in the order of their additions."""

    def __init__(self) -> None:
        self.life = Life()
        self.is_life_observed = False
        self.messages: list[Callable[[Any, Any], bool]] = []
        self.gates: list[Gate] = []
        self.events: dict[str, list[Callable[[Any, dict[str, Any]], bool | None]]] = {}
        self.failures: list[Callable[[Any, Any], None]] = []
        #: The installed additions that do not work at the moment, each with the reason.
        self.faults: dict[str, str] = {}
        #: The additions for which the broker's user lacks a permission, with the broker's words.
        self.refusals: dict[str, str] = {}
        #: The release of the worker's code; empty if it is unknown.
        self.release = ""
        #: What its events state as the identity of this process; empty while they state none.
        self.identity = ""


class Hooks:
    """Collects the changes of one addition. None of them takes effect before ``apply``.

    Each method looks up what it will change, and raises if Celery lacks that.

    Attributes:
        worker: Celery's ``WorkController``, before it has created any of its parts.
    """

    def __init__(self, worker: Any, points: Points) -> None:
        self.worker = worker
        self.app = worker.app
        self.points = points
        self.life = points.life
        self._changes: list[Callable[[], object]] = []
        self._undos: list[Callable[[], object]] = []

    @property
    def shared(self) -> Hooks:
        """These hooks, for changes that other additions rely on too. ``withdraw`` leaves those."""
        shared = copy(self)
        shared._undos = []  # noqa: SLF001 - of this class
        return shared

    @property
    def pool_class(self) -> Any:
        return look_up(_GET_POOL)(self.worker.pool_cls)

    @property
    def is_solo(self) -> bool:
        return any(each.__module__ == _SOLO for each in self.pool_class.__mro__)

    @property
    def can_tasks_block(self) -> bool:
        """Whether a task can keep the consumer from running, as in a solo or a greenlet pool."""
        return self.is_solo or bool(self.pool_class.is_green)

    @property
    def do_tasks_share_process(self) -> bool:
        """Whether tasks run in the consumer's process, as in any pool but one of processes."""
        return not self.pool_class.uses_semaphore

    def apply(self) -> None:
        for change in self._changes:
            change()

    def withdraw(self) -> None:
        """Undo the changes, between two connections of the consumer.

        Boot steps, settings and the classes of the pool stay. None of those uses the broker.
        """
        while self._undos:
            self._undos.pop()()

    def on_withdrawal(self, undo: Callable[[], object]) -> None:
        """Call a function if the addition is withdrawn."""
        self._undos.append(undo)

    # Points

    def on(self, event: LifecycleEvent, subscriber: Callable[..., object]) -> None:
        """Call a subscriber with the argument that the event names."""
        signals = look_up(_PROCESS_INIT), look_up(_SHUTTING_DOWN)
        subscribers = self.life.subscribers[event]
        self._changes.append(partial(self._observe_life, *signals))
        self._changes.append(partial(subscribers.append, subscriber))
        self._undos.append(partial(subscribers.remove, subscriber))

    def on_message(self, subscriber: Callable[[Any, Any], bool]) -> None:
        """Call ``subscriber(consumer, message)``; True takes the message away from Celery."""
        self._changes.append(partial(self._subscribe_to_messages, subscriber))
        self._undos.append(partial(self.points.messages.remove, subscriber))

    def before_start(self, gate: Gate) -> None:
        look_up(_GET_POOL)
        self._changes.append(partial(self._add_gate, look_up(_REQUEST), gate))
        self._undos.append(partial(self.points.gates.remove, gate))

    def on_event(
        self, types: Iterable[str], subscriber: Callable[[Any, dict[str, Any]], bool | None]
    ) -> None:
        """Call ``subscriber(request, fields)``. It may change the fields; False drops the event."""
        types = tuple(types)
        signal = look_up(_TASK_RECEIVED) if _RECEIVED in types else None
        subscribe = partial(self._subscribe_to_events, look_up(_REQUEST), signal)
        self._changes.append(partial(subscribe, types, subscriber))
        self._undos.append(partial(self._unsubscribe_from_events, types, subscriber))

    def on_failure(self, subscriber: Callable[[Any, Any], None]) -> None:
        """Call ``subscriber(request, exc_info)`` before Celery handles the exception."""
        look_up(f"{_REQUEST}.on_failure")
        self._changes.append(partial(self._subscribe_to_failures, look_up(_REQUEST), subscriber))
        self._undos.append(partial(self.points.failures.remove, subscriber))

    # Celery's own ways to extend a worker

    def connect(self, signal: Any, receiver: Callable[..., object]) -> None:
        self._changes.append(partial(signal.connect, receiver, weak=False))
        self._undos.append(partial(signal.disconnect, receiver))

    def add_step(self, blueprint: str, step: type, **attributes: object) -> None:
        """Add a boot step to ``worker`` or ``consumer``, with these attributes on its class."""
        self._changes.append(partial(self.app.steps[blueprint].add, _step_with(step, attributes)))

    def add_command(self, name: str, answer: Callable[..., object]) -> None:
        self._changes.append(partial(look_up(_INSPECT_COMMAND)(name=name, visible=False), answer))

    def wrap_command(self, name: str, wrapper: Callable[..., object]) -> None:
        """Answer a command of Celery with ``wrapper(original, state, **arguments)``."""
        commands = look_up(_COMMANDS)
        self._changes.append(partial(commands.update, {name: partial(wrapper, commands[name])}))
        self._undos.append(partial(commands.update, {name: commands[name]}))

    def extend_consumer(self, mixin: type, **attributes: object) -> None:
        self._add_undoable(partial(_extend, self.worker, "consumer_cls", mixin, **attributes))

    def extend_pool(self, mixin: type, **attributes: object) -> None:
        look_up(_GET_POOL)
        self._changes.append(partial(self._extend_pool, mixin, **attributes))

    def extend_autoscaler(self, mixin: type, **attributes: object) -> None:
        self._changes.append(partial(_extend, self.worker, "autoscaler_cls", mixin, **attributes))

    def extend_control(self, mixin: type, **attributes: object) -> None:
        """Extend the ``kombu.pidbox.Node`` that answers remote control."""
        mailbox = self.app.control.mailbox
        self._add_undoable(partial(_extend, mailbox, "node_cls", mixin, **attributes))

    def after(self, change: Callable[[], object]) -> None:
        """Change the worker's settings or queues, once the addition is known to be whole."""
        self._changes.append(change)

    # The last resort

    def wrap(self, owner: Any, name: str, wrapper: Callable[..., Any]) -> None:
        """Replace a function of a class or module with ``wrapper(original, *arguments)``."""
        getattr(owner, name)
        self._add_undoable(partial(_wrap, owner, name, wrapper))

    def _add_undoable(self, change: Callable[[], Callable[[], object]]) -> None:
        """Add a change that returns the function which undoes it."""
        self._changes.append(lambda: self._undos.append(change()))

    # A point is connected to Celery for its first subscriber, so an unused one costs nothing.

    def _observe_life(self, process_init: Any, shutting_down: Any) -> None:
        if self.points.is_life_observed:
            return
        self.points.is_life_observed = True
        life = self.life
        self.app.steps["worker"].add(_step_with(steps.WorkerLife, {"life": life}))
        self.app.steps["consumer"].add(_step_with(steps.ConsumerLife, {"life": life}))
        _extend(self.worker, "consumer_cls", steps.ObservedConsumer, cyme_life=life)
        process_init.connect(partial(steps.on_process_init, life), weak=False)
        shutting_down.connect(partial(steps.on_shutting_down, life), weak=False)
        if hasattr(self.worker, "wait_for_soft_shutdown"):  # since Celery 5.5
            wait = partial(steps.wait_for_soft_shutdown, life)
            _wrap(self.worker, "wait_for_soft_shutdown", wait)

    def _subscribe_to_messages(self, subscriber: Any) -> None:
        if not self.points.messages:
            _extend(self.worker, "consumer_cls", _Receiving, subscribers=self.points.messages)
        self.points.messages.append(subscriber)

    def _add_gate(self, request_class: type, gate: Gate) -> None:
        if not self.points.gates:
            self._extend_pool(
                GatedPool, gates=self.points.gates, worker=self.worker, request_class=request_class
            )
        self.points.gates.append(gate)

    def _extend_pool(self, mixin: type, /, **attributes: object) -> None:
        self.worker.pool_cls = self.pool_class
        _extend(self.worker, "pool_cls", mixin, **attributes)

    def _subscribe_to_events(
        self, request_class: Any, signal: Any, types: Iterable[str], subscriber: Any
    ) -> None:
        if not self.points.events:
            request_class.send_event = _with_subscribers(self.points, request_class.send_event)
        for each in types:
            if each == _RECEIVED and each not in self.points.events:
                receipts = _Receipts(self.points)
                signal.connect(receipts.on_received, weak=False)
                _extend(self.worker, "consumer_cls", _Announcing, receipts=receipts)
            self.points.events.setdefault(each, []).append(subscriber)

    def _unsubscribe_from_events(self, types: Iterable[str], subscriber: Any) -> None:
        for each in types:
            self.points.events[each].remove(subscriber)

    def _subscribe_to_failures(self, request_class: type, subscriber: Any) -> None:
        if not self.points.failures:
            _wrap(request_class, "on_failure", partial(_on_failure, self.points))
        self.points.failures.append(subscriber)


def look_up(path: str) -> Any:
    """Return what ``module:name`` or ``module.name`` names, as Celery's settings write it.

    A module that several additions import uses this for a name that only some of them need.
    """
    module, _, names = path.rpartition(":" if ":" in path else ".")
    return reduce(getattr, names.split("."), import_module(module))


def class_of(setting: Any) -> Any:
    """Return the class that a setting has, or names."""
    return look_up(setting) if isinstance(setting, str) else setting


def _step_with(step: type, attributes: dict[str, object]) -> type:
    return type(step)(step.__name__, (step,), {"__module__": step.__module__, **attributes})


def _extend(owner: Any, name: str, mixin: type, /, **attributes: object) -> Callable[[], None]:
    """Replace the class that an attribute names with a subclass, under the same name.

    Returns:
        A function that takes the mixin out again, also for the instances that exist.
    """
    base = class_of(getattr(owner, name))
    namespace = {"__module__": base.__module__, **attributes}
    extended = type(base)(base.__name__, (mixin, base), namespace)
    setattr(owner, name, extended)
    return partial(setattr, extended, "__bases__", (base,))


def _wrap(owner: Any, name: str, wrapper: Callable[..., Any]) -> Callable[[], None]:
    """Return a function that ends the wrapper's effect. Others may have wrapped it by then."""
    original = getattr(owner, name)
    call = partial(wrapper, original)

    @wraps(original)
    def wrapped(*args: Any, **kwargs: Any) -> Any:
        return call(*args, **kwargs)

    def unwrap() -> None:
        nonlocal call
        call = original

    setattr(owner, name, wrapped)
    return unwrap


class _Receiving:
    """A mixin for Celery's ``Consumer``."""

    subscribers: list[Callable[[Any, Any], bool]]

    def create_task_handler(self, *args: Any, **kwargs: Any) -> Any:
        handle = super().create_task_handler(*args, **kwargs)  # type: ignore[misc]

        def on_message(message: Any) -> Any:
            for takes in self.subscribers:
                if takes(self, message):
                    return None
            return handle(message)

        return on_message


class _Receipts:
    """Pairs the event ``task-received`` with its request, which Celery's signal has just before."""

    def __init__(self, points: Points) -> None:
        self._points = points
        self._request: Callable[[], Any] = lambda: None

    def on_received(self, request: Any, **_: object) -> None:
        self._request = ref(request)  # no event may follow, and the message may be large

    def send(self, send: Any, type: str, **fields: Any) -> Any:  # noqa: A002 - Celery's name
        request = self._request()
        if type == _RECEIVED and request is not None and request.id == fields.get("uuid"):
            for subscriber in self._points.events[type]:
                if subscriber(request, fields) is False:
                    return None
        return send(type, **fields)


class _Announcing:
    """A mixin for Celery's ``Consumer``. A task's strategy sends ``task-received`` by itself."""

    receipts: _Receipts
    event_dispatcher: Any

    def update_strategies(self) -> None:
        # A strategy keeps the ``send`` that it finds now, so other events take no detour.
        dispatcher = self.event_dispatcher
        if dispatcher:
            dispatcher.send = partial(self.receipts.send, dispatcher.send)
        try:
            super().update_strategies()  # type: ignore[misc]
        finally:
            if dispatcher:
                del dispatcher.send


def _with_subscribers(points: Points, send: Any) -> Any:
    # This runs twice for each task, and ``_wrap`` would copy the fields twice more.
    @wraps(send)
    def send_event(request: Any, type: str, **fields: Any) -> Any:  # noqa: A002 - Celery's name
        for subscriber in points.events.get(type, ()):
            if subscriber(request, fields) is False:
                return None
        return send(request, type, **fields)

    return send_event


def _on_failure(
    points: Points, handle: Any, request: Any, exc_info: Any, *args: Any, **kwargs: Any
) -> Any:
    for subscriber in points.failures:
        subscriber(request, exc_info)
    return handle(request, exc_info, *args, **kwargs)
