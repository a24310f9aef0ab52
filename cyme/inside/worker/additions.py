"""The list of additions, with the names that each needs of Celery, and their installation.

This module and ``hooks`` import only Celery's boot steps. Each addition is imported by itself, so
a name that a later Celery lacks costs only the additions that import it.

Celery swallows an error in a handler of ``worker_init``, and has no log yet at that time. So the
worker logs its missing additions later, and reports them in its answer to ``stats``.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator, Mapping, Sequence
from functools import lru_cache
from importlib import import_module
from importlib.util import find_spec
from types import CodeType
from typing import Any, NamedTuple

import celery

from cyme.inside.settings import is_set
from cyme.inside.worker.announcement import Additions, announce
from cyme.inside.worker.hooks import Hooks, Points
from cyme.inside.worker.life.mismatches import Withdrawals, WithdrawingConsumer
from cyme.worker_protocol.additions import DISABLED, DISABLED_VARIABLE

#: The variable that identifies the workers of a branch.
MARKER = "CYME_WORKER"


class Addition(NamedTuple):
    """An addition.

    Attributes:
        module: The module of this package that has its ``install(hooks)``.
        needs: The private and undocumented names that it uses, by the module that has them.
        on_sqs: Those that it uses only on SQS. Its ``install`` looks for them there.
        parts: The further modules and packages that only this addition uses.
    """

    name: str
    module: str
    needs: tuple[Mapping[str, str], ...] = ()
    on_sqs: str = ""
    parts: str = ""


_REQUEST = "celery.worker.request"
_CONSUMER = "celery.worker.consumer.consumer"
_STATE = "celery.worker.state"
_REDIS = "kombu.transport.redis"
_SQS = "kombu.transport.SQS"

_ON_MESSAGE = {_CONSUMER: "create_task_handler"}
_ON_EVENT = {_REQUEST: "send_event"}
_QUEUE_OF_MESSAGE = {"kombu.messaging": "_active_tags"}
_RAW_MESSAGE = {"kombu.transport.virtual.base": "_raw"}
_REQUESTS = {_STATE: "requests"}
_JOBS = {_REQUEST: "_apply_result", "celery.concurrency.base": "_pool", "billiard.pool": "_cache"}
_RUNNING_JOBS = {"celery.concurrency.asynpool": "_busy_workers _write_to _cache"}

#: In the order in which they see a message, and in which a task passes their gates.
ALL = (
    Addition("probes", "probes.addition", (_ON_MESSAGE, {_REDIS: "_q_for_pri"}), parts="probes"),
    Addition("control", "control", ({"kombu.pidbox": "_publish_reply"},), parts="command_queue"),
    Addition(
        "local-channel",
        "local_channel",
        ({"celery.events.dispatcher": "_publish", "kombu.transport.virtual.base": "_get"},),
        on_sqs="_active_queues _create_queue _delivered _get_async _get_bulk _loop1 "
        "_on_list_ready _on_messages_ready _redrive_policies",
        parts="sqs.channel",
    ),
    Addition(
        "direct-polls",
        "direct_polls",
        ({_REDIS: "_subscribe _unsubscribe_from _receive_one _get_publish_topic _sock"},),
    ),
    Addition("revokes", "revokes", ({"celery.worker.consumer.mingle": "send_hello"},)),
    Addition(
        "refused-messages",
        "refused_messages",
        (
            _ON_MESSAGE,
            _QUEUE_OF_MESSAGE,
            {_CONSUMER: "on_unknown_task on_invalid_task on_decode_error on_unknown_message"},
            {"kombu.transport.virtual.base": "_deliver"},
        ),
    ),
    # It comes before the additions that apply its rules.
    Addition("rules", "stored_rules", ({_REDIS: "async_pool"},)),
    Addition("pause", "paused_queues"),
    Addition(
        "cancel",
        "cancelled_tasks",
        (
            *(_ON_MESSAGE, _ON_EVENT, _QUEUE_OF_MESSAGE, _JOBS),
            {_CONSUMER: "apply_eta_task _limit_post_eta", _REQUEST: "_announce_revoked"},
            {"celery.concurrency.asynpool": "outbound_buffer"},
        ),
        parts="held_tasks termination",
    ),
    Addition(
        "event-details",
        "events",
        (
            *(_ON_EVENT, _QUEUE_OF_MESSAGE, _RAW_MESSAGE, _REQUESTS, _RUNNING_JOBS),
            {_CONSUMER: "update_strategies"},
        ),
    ),
    Addition("deep-arguments", "deep_arguments", (_ON_EVENT, {_CONSUMER: "update_strategies"})),
    Addition(
        "destinations",
        "destinations",
        ({"celery.app.amqp": "_create_task_sender send_task_message"},),
    ),
    Addition("own-states", "own_states"),
    Addition("event-outbox", "outbox.addition", ({_REDIS: "conn_or_acquire"},), parts="outbox"),
    Addition("event-batches", "outbox.batches"),
    Addition(
        "failed-tasks",
        "failed_tasks",
        (
            *(_ON_MESSAGE, _ON_EVENT, _QUEUE_OF_MESSAGE, _RAW_MESSAGE),
            {"kombu.transport.virtual.base": "_deliver", _REDIS: "conn_or_acquire"},
        ),
    ),
    Addition(
        "handover",
        "handover",
        (
            *(_QUEUE_OF_MESSAGE, _JOBS),
            {"celery.worker.components": "_persistence", "billiard.pool": "_write_to"},
            {_REDIS: "_fanout_to_queue _in_poll _brpop_read"},
        ),
    ),
    Addition(
        "slots",
        "slots",
        (
            _JOBS,
            {_CONSUMER: "_update_prefetch_count _maximum_prefetch_restored"},
            {"celery.worker.worker": "_process_task", "billiard.pool": "_worker_active"},
        ),
    ),
    Addition(
        "queues",
        "queues",
        ({"celery.app.amqp": "_consume_from", _REDIS: "_in_listen _subscribe"},),
    ),
    Addition("qos", "rabbitmq"),
    Addition("read-ahead", "read_ahead", ({"amqp.transport": "_read_buffer"},)),
    Addition(
        "shortcuts",
        "shortcuts",
        (
            {"celery.concurrency.asynpool": "_create_write_handlers _make_process_result"},
            {"celery.concurrency.asynpool": "outbound_buffer on_poll_start"},
        ),
    ),
    Addition("release", "release"),
    Addition("outline", "outline.addition"),
    Addition("scheduled-runs", "scheduled_runs", (_REQUESTS, {_REQUEST: "_on_ack"})),
    Addition("stacks", "stacks"),
    Addition("task-logs", "task_logs"),
    Addition("fresh-memory", "fresh_memory"),
    Addition(
        "limits",
        "limits.limiter",
        (
            *(_ON_MESSAGE, _ON_EVENT, _QUEUE_OF_MESSAGE, _RAW_MESSAGE, _JOBS),
            {"amqp.channel": "_basic_publish", _CONSUMER: "on_unknown_task"},
            {"kombu.connection": "_default_channel", _REDIS: "_pool _q_for_pri"},
            {"kombu.transport.virtual.base": "_deliver _get_message_priority"},
        ),
        parts="limits",
    ),
    Addition(
        "reliable-fetch",
        "fetching.addition",
        (
            *(_RAW_MESSAGE, _JOBS, _RUNNING_JOBS, _ON_MESSAGE, _REQUESTS),
            {_REDIS: "_sock", "celery.concurrency.asynpool": "outbound_buffer"},
            {_REDIS: "_register_BRPOP _queue_cycle _q_for_pri _get_pool _active_queues"},
            {_REDIS: "async_pool conn_or_acquire", _REQUEST: "_already_cancelled"},
            {_REDIS: "_chan_to_sock _fd_to_chan _on_connection_disconnect _delivered"},
            {"kombu.transport.virtual.base": "_deliver _get_message_priority"},
        ),
        parts="fetching",
    ),
    # It comes after the reliable fetch, to see the failure of that addition's record too.
    Addition(
        "connections",
        "connections.addition",
        (
            {_REDIS: "_create_client _pool async_pool conn_or_acquire"},
            {"celery.worker.pidbox": "_node_shutdown"},
        ),
        parts="connections",
    ),
    Addition(
        "sqs-visibility",
        "sqs.visibility",
        (
            {_SQS: "_get_async _on_messages_ready _message_to_python _messages_to_python _restore"},
            {_SQS: "_active_queues _get_bulk _new_queue _noack_queues _predefined_queue_clients"},
        ),
    ),
    # It comes last, so that its part of the pool sees Celery's tracer before a gate wraps that.
    Addition("task-usage", "task_usage", (_ON_EVENT,)),
)

#: These need a branch on the worker's machine, or make up for the way in which it starts workers.
SUPERVISED_ONLY = frozenset(
    {
        *("direct-polls", "fresh-memory", "local-channel", "queues", "revokes"),
        *("sqs-visibility", "task-logs"),
    }
)
#: A branch does the work of these for its own workers, or ``queues`` does.
ATTACHED_ONLY = frozenset({"outline", "pause", "probes", "qos", "rules"})

#: The documented names of ``celery.worker.state`` that additions read only while the worker runs.
#: No import would notice that one is missing.
_HELD = "active_requests reserved_requests"
_READS_OF_STATE = {
    "cancel": f"{_HELD} revoked task_ready",
    "handover": f"{_HELD} revoked",
    "limits": f"{_HELD} task_ready",
    "outline": f"{_HELD} revoked",
    "reliable-fetch": f"{_HELD} revoked",
    "revokes": "revoked",
    "rules": "maybe_shutdown",
    "scheduled-runs": "reserved_requests",
    "slots": _HELD,
    "sqs-visibility": _HELD,
}

#: Earlier versions of Celery lack these names, and the additions work there without them.
_SINCE = {"_maximum_prefetch_restored": (5, 3)}


def on_worker_init(sender: Any, **_: object) -> None:
    """Install the additions in a worker that a branch has started."""
    if MARKER in os.environ:
        _install_all(sender, [each for each in ALL if each.name not in ATTACHED_ONLY])


def attach(worker: Any) -> None:
    """Install the additions in a worker that a platform has started."""
    with worker.app.connection_for_read() as connection:  # it is not opened
        is_watchable = connection.get_transport_cls().driver_type in {"amqp", "redis"}
    if is_watchable and not is_set(worker.app.conf, "worker_send_task_events"):
        worker.task_events = True  # a branch would switch them on only after the first tasks
    _install_all(worker, [each for each in ALL if each.name not in SUPERVISED_ONLY])


def install_alone(worker: Any, name: str) -> None:
    """Install one addition in a worker that no branch has started, and that is not attached."""
    if MARKER not in os.environ and not {"cyme.attach", "cyme_worker.attach"} & sys.modules.keys():
        _install_all(worker, [each for each in ALL if each.name == name])


def _install_all(sender: Any, additions: Sequence[Addition]) -> None:
    disabled = os.environ.get(DISABLED_VARIABLE, "").replace(",", " ").split()
    # All imports come first, so that no addition imports a function that another has replaced.
    reasons = {it.name: DISABLED if it.name in disabled else lack_of(it) for it in additions}
    points = Points()
    report = Additions(disabled)
    withdrawals = Withdrawals(_owners_of_modules(additions), report.leave_out)
    for addition in additions:
        hooks = Hooks(sender, points)
        if reason := reasons[addition.name] or _install(addition, hooks):
            report.missing[addition.name] = reason
        else:
            report.installed.append(addition.name)
            withdrawals.hooks[addition.name] = hooks
    hooks = Hooks(sender, points)
    hooks.extend_consumer(WithdrawingConsumer, cyme_withdrawals=withdrawals)
    announce(hooks, report)
    hooks.apply()


def _owners_of_modules(additions: Sequence[Addition]) -> dict[str, str]:
    return {
        f"{__package__}.{module}": each.name
        for each in additions
        for module in (each.module, *each.parts.split())
    }


def lacks() -> dict[str, str]:
    """Import all additions, and return those that this Celery cannot have, with reasons."""
    return {each.name: lack for each in ALL if (lack := lack_of(each))}


def lack_of(addition: Addition) -> str:
    """Return why the installed Celery cannot have an addition; empty if it can."""
    lacking = [
        f"{module} has no {name}"
        for module, name in checked_names(addition)
        if name not in _names_in(module) and celery.VERSION[:2] >= _SINCE.get(name, (0, 0))
    ]
    return ", ".join(lacking) or _import_error(addition.module)


def checked_names(addition: Addition) -> Iterator[tuple[str, str]]:
    """Yield the module and the name of everything that a worker looks for in Celery's code."""
    yield from needed_names(addition)
    yield from ((_STATE, name) for name in _READS_OF_STATE.get(addition.name, "").split())


def needed_names(addition: Addition) -> Iterator[tuple[str, str]]:
    """Yield the module and the name of everything undocumented that an addition needs."""
    for group in addition.needs:
        for module, names in group.items():
            yield from ((module, name) for name in names.split())


def _install(addition: Addition, hooks: Hooks) -> str:
    """Install an addition; return why that failed, or an empty text."""
    try:
        _imported(addition.module).install(hooks)
        hooks.apply()
    except Exception as exc:  # noqa: BLE001 - the worker runs its tasks without the addition
        return f"its installation raised {type(exc).__name__}: {exc}"
    return ""


def _imported(module: str) -> Any:
    return import_module(f"{__package__}.{module}")  # the small wheel renames the package


def _import_error(module: str) -> str:
    """Import an addition; return why that failed, or an empty text."""
    try:
        _imported(module)
    except Exception as exc:  # noqa: BLE001 - a later Celery may raise anything
        return f"importing it raises {type(exc).__name__}: {exc}"
    return ""


@lru_cache(maxsize=None)  # noqa: UP033 - Python 3.8
def _names_in(module: str) -> frozenset[str]:
    """Return the names in a module's code. ``hasattr`` would miss the attributes of instances."""
    try:
        code = find_spec(module).loader.get_code(module)  # type: ignore[union-attr]
    except (AttributeError, ImportError, ValueError):
        return frozenset()
    names = set()
    unread = [code]
    while unread:
        code = unread.pop()
        names.update(code.co_names)
        unread += [each for each in code.co_consts if isinstance(each, CodeType)]
    return frozenset(names)
