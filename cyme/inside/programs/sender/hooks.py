"""Finds the code of an application that takes part in sending a task, without running it.

Such a *hook* may take a lock, add a header, choose a queue or send nothing, and it may decide
differently each time. A stored message cannot replace it, and a read must not trigger it.
"""

# ruff: noqa: PLC0415 - Celery may be missing

from __future__ import annotations

from collections.abc import Iterator
from inspect import getattr_static
from types import FunctionType
from typing import Any, NamedTuple

#: The attributes of a task that Celery reads as options of its message.
_OPTIONS = (
    *("queue", "routing_key", "exchange", "priority", "expires", "serializer", "delivery_mode"),
    *("compression", "time_limit", "soft_time_limit", "ignore_result"),
)

_SIGNALS = ("before_task_publish", "after_task_publish", "task_sent")

#: Packages whose code is no hook.
_STOCK = frozenset({"celery", "kombu", "yaml", "msgpack", "cyme", "_cyme"})

#: Packages whose task classes take a lock and pass the arguments on unchanged.
_LOCKING = frozenset({"celery_once", "celery_singleton"})


class Hook(NamedTuple):
    """Code of the application that runs when a task is sent."""

    reason: str
    #: Whether Celery can make the message without it. That message is stored for older branches.
    is_optional: bool = False
    may_change_arguments: bool = False
    may_lock: bool = False


def hooks_of(app: Any, name: str, options: dict[str, Any]) -> list[Hook]:
    """Return the hooks that run when the application sends a task with some options."""
    task = app.tasks.get(name)
    return [
        *(() if task is None else _of_task(task)),
        *_of_app(app),
        *_of_signals(name),
        *_of_routers(app, name),
        *_of_serializer(app, task, options),
    ]


def backend_class(app: Any) -> Any:
    """Return the class of the result backend. An instance may connect, or create tables."""
    from celery.app.backends import by_url

    return by_url(app.backend_cls or app.conf.result_backend, app.loader)[0]


def is_stock(owner: Any, method: str) -> bool:
    """Return whether a method is Celery's own, and neither overridden nor wrapped."""
    return package_of(getattr_static(owner, method)) in _STOCK


def package_of(function: Any) -> str:
    """Return the package that has a function's code; empty for any other callable."""
    # A wrapper copies ``__module__`` from the function that it wraps, but has its own globals.
    module = function.__globals__.get("__name__", "") if type(function) is FunctionType else ""
    return str(module).partition(".")[0]


def _of_task(task: Any) -> Iterator[Hook]:
    from celery.app.task import Task

    if not is_stock(task, "apply_async"):
        method = getattr_static(task, "apply_async")
        if method is vars(Task)["apply_async"]:
            yield Hook("a library wraps Task.apply_async", is_optional=True)
        else:
            owners = (each for each in type(task).__mro__ if "apply_async" in vars(each))
            owner = "the task" if "apply_async" in vars(task) else next(owners).__name__
            yield Hook(
                f"{owner} overrides apply_async",
                is_optional=True,
                may_change_arguments=package_of(method) not in _LOCKING,
                may_lock=True,
            )
    for method in ("shadow_name", "_get_exec_options"):
        if not is_stock(task, method):
            yield Hook(f"the task overrides {method}")
    for option in _OPTIONS:
        if isinstance(getattr_static(task, option, None), property):
            yield Hook(f"the task computes its {option}")


def _of_app(app: Any) -> Iterator[Hook]:
    from celery.app.amqp import AMQP
    from kombu import Producer

    if not is_stock(app, "send_task"):
        yield Hook("send_task is overridden or wrapped", is_optional=True)
    if not is_stock(Producer, "publish"):
        yield Hook("a library wraps Producer.publish", is_optional=True)
    if not is_stock(backend_class(app), "on_task_call"):
        yield Hook("the result backend overrides on_task_call", is_optional=True)
    if type(app.amqp) is not AMQP or package_of(app.amqp.send_task_message) not in _STOCK:
        yield Hook("the application builds its own messages (app.amqp)")
    if app.conf.task_protocol == 1:
        yield Hook("task_protocol 1 has the task's id in the body")


def _of_signals(name: str) -> Iterator[Hook]:
    from celery import signals

    for signal in _SIGNALS:
        for receiver in getattr(signals, signal)._live_receivers(name):  # noqa: SLF001 - nothing public lists them
            if package_of(receiver) not in _STOCK:
                yield Hook(f"{_name_of(receiver)} receives {signal}", is_optional=True)


def _of_routers(app: Any, name: str) -> Iterator[Hook]:
    from celery.app.routes import MapRoute

    for router in app.amqp.router.routes:
        if type(router) is not MapRoute:
            yield Hook("a function in task_routes chooses the queue")
            return
        if router(name) is not None:  # Celery asks no router after the first that answers
            return


def _of_serializer(app: Any, task: Any, options: dict[str, Any]) -> Iterator[Hook]:
    from kombu.serialization import registry

    own = None if task is None else getattr_static(task, "serializer", None)
    name = options.get("serializer") or own or app.conf.task_serializer
    codec = registry._encoders.get(name)  # noqa: SLF001 - nothing public returns an encoder
    # It may sign, encrypt, or store the arguments elsewhere.
    if codec is not None and (name == "auth" or package_of(codec.encoder) not in _STOCK):
        yield Hook(f"the serializer {name} is the application's own")


def _name_of(function: Any) -> str:
    return str(getattr(function, "__qualname__", None) or type(function).__name__)
