"""Makes a worker answer Cyme in JSON, whatever serializer its application uses.

An application may use pickle alone, and a branch never unpickles, since that runs code. So the
remote control messages of Cyme name the serializer of the reply. All others, such as those of
``celery inspect``, are answered as the application configures. Events are sent in JSON, which every
event receiver of Celery accepts.

``broker_write_url`` may lead to another server, where no branch listens. So answers to Cyme, and
events, go to the broker from which the worker consumes.

Celery lists waiting tasks with their arguments, which may have megabytes. With ``safe``, which only
its command ``active`` knows, the worker leaves them out. A *brief* reply also leaves out the
declarations of queues, and only counts the tasks that are due last. One message may also
ask several questions, which saves the broker most commands of an idle branch.
"""

from __future__ import annotations

import json
from functools import partial
from typing import Any

from celery.worker.request import Request
from kombu import Producer
from kombu.exceptions import EncodeError

from cyme.inside.worker.command_queue import SpareQueue
from cyme.inside.worker.hooks import Hooks
from cyme.worker_protocol.commands import (
    ALSO,
    ANSWER_IN,
    BRIEF,
    SCHEDULED_LISTED_MAX,
    UNLISTED_KEY,
)

#: Serializers of events that a branch reads.
EVENT_SERIALIZERS = frozenset({"json", "msgpack"})

#: The fields of a queue in a brief reply.
QUEUE_FIELDS = ("name", "alias", "auto_delete", "exclusive")


def install(hooks: Hooks) -> None:
    hooks.extend_control(Answering)
    hooks.extend_control(SpareQueue)
    if _has_two_urls(hooks.app):
        hooks.extend_consumer(_EventsAtReadUrl)
    hooks.wrap_command("reserved", _waiting_tasks)
    hooks.wrap_command("scheduled", _scheduled_tasks)
    hooks.wrap_command("active_queues", _active_queues)
    if hooks.app.conf.event_serializer not in EVENT_SERIALIZERS:
        hooks.after(lambda: hooks.app.conf.update(event_serializer="json"))


def _has_two_urls(app: Any) -> bool:
    return bool(app.conf.broker_read_url != app.conf.broker_write_url)


class _EventsAtReadUrl:
    """A mixin for Celery's ``Consumer``, which opens this connection only for its events."""

    def connection_for_write(self, url: str | None = None, heartbeat: float | None = None) -> Any:  # noqa: ARG002 - as Celery's
        return self.connection_for_read(heartbeat=heartbeat)  # type: ignore[attr-defined]


def _waiting_tasks(command: Any, state: Any, safe: bool = False, **arguments: Any) -> Any:
    tasks = command(state, **arguments)
    for each in tasks if safe else ():
        each.get("request", each).update(args=None, kwargs=None)
    return tasks


def _scheduled_tasks(command: Any, state: Any, brief: bool = False, **arguments: Any) -> Any:
    if not brief:
        return _waiting_tasks(command, state, **arguments)
    waiting = scheduled_requests(state.consumer)
    listed = [
        {"eta": each.eta and each.eta.isoformat(), "request": _brief_request(each)}
        for each in waiting[:SCHEDULED_LISTED_MAX]
    ]
    return [*listed, {UNLISTED_KEY: len(waiting) - len(listed)}]


def scheduled_requests(consumer: Any) -> list[Any]:
    """Return the requests that wait for their ETA, the earliest first."""
    timers = (each.entry for each in consumer.timer.schedule.queue)
    return [each.args[0] for each in timers if each.args and isinstance(each.args[0], Request)]


def _brief_request(request: Any) -> dict[str, object]:
    return {
        "id": request.id,
        "name": request.name,
        "type": request.type,
        "acknowledged": request.acknowledged,
        "delivery_info": {"routing_key": request.delivery_info.get("routing_key")},
    }


def _active_queues(command: Any, state: Any, brief: bool = False) -> Any:
    queues = command(state)
    if not brief:
        return queues
    return [{name: each[name] for name in QUEUE_FIELDS if each.get(name)} for each in queues]


class Answering:
    """A mixin for ``kombu.pidbox.Node``, which handles one message at a time."""

    mailbox: Any
    channel: Any
    state: Any
    _answer_in: str | None = None
    _further_answers: list[object] | None = None

    def dispatch(
        self, method: str, arguments: dict[str, Any] | None = None, **message: Any
    ) -> object:
        also = message.pop(ALSO, None)
        brief = {BRIEF: message.get(BRIEF, False)}
        # Without ``reply_to``, a command only returns its answer.
        answers = None if also is None else [self.dispatch(*each, **brief) for each in also]
        self._further_answers = answers
        self._answer_in = message.pop(ANSWER_IN, None)
        if method == "hello" and arguments:  # a worker can send nothing beside the arguments
            self._answer_in = arguments.pop(ANSWER_IN, None)
        if message.pop(BRIEF, False) and method in {"active_queues", "scheduled"}:
            arguments = {**(arguments or {}), "brief": True}
        if self._answer_in and method == "add_consumer" and arguments:
            self._declare_as_usual(arguments)
        return super().dispatch(method, arguments, **message)  # type: ignore[misc]

    def handle(self, method: str, arguments: dict[str, Any] | None = None) -> object:
        """Refuse a watch the task events that the application has turned off."""
        is_of_watch = self._answer_in and method == "enable_events"
        if is_of_watch and not self.state.consumer.controller.task_events:
            return {"error": "the worker has started with its task events turned off"}
        return super().handle(method, arguments)  # type: ignore[misc]

    def reply(
        self, data: dict[str, object], exchange: str, routing_key: str, ticket: str, **_: object
    ) -> None:
        """Send a reply with the serializer that the message named."""
        is_elsewhere = self._answer_in and self.channel and _has_two_urls(self.state.app)
        if self._further_answers is not None:
            data = {**data, ALSO: self._further_answers}
            self._further_answers = None
        publish = partial(
            self.mailbox._publish_reply,  # noqa: SLF001 - as kombu's own node does
            exchange=exchange,
            routing_key=routing_key,
            ticket=ticket,
            channel=self.channel,
            producer=Producer(self.channel, auto_declare=False) if is_elsewhere else None,
            serializer=self._answer_in or self.mailbox.serializer,
        )
        try:
            publish(data)
        except EncodeError:
            if not self._answer_in:
                raise
            # A setting may be any object. Its ``repr`` could have a secret.
            text = json.dumps(data, skipkeys=True, default=lambda it: f"<{type(it).__name__}>")
            publish(json.loads(text))

    def _declare_as_usual(self, arguments: dict[str, Any]) -> None:
        """Declare a queue that only has a name as the application declares missing queues.

        Celery itself would declare a direct exchange of that name, whatever the application sets.
        """
        queues = self.state.app.amqp.queues
        if arguments.keys() == {"queue"} and queues.create_missing:
            queues[arguments["queue"]]  # looking it up creates it
