"""Queue declarations, the contents of queues, and their consumers."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Self, TypedDict, Unpack

from cyme.client.arguments import UrlOptions
from cyme.client.calls import Calls
from cyme.client.errors import NotFound
from cyme.client.messages import path_of, written_path
from cyme.client.models import Field, Model, name_of
from cyme.client.replies.apps import PurgedInfo, QueueContentsInfo, QueueInfo, WaitingTaskInfo
from cyme.client.replies.health import QueueVitalsInfo
from cyme.client.replies.workers import OkInfo
from cyme.client.sections import Section
from cyme.client.tasks import Task, queue_url


class QueueChanges(TypedDict, total=False):
    """All parameters of a queue."""

    exchange: str | None
    exchange_type: str | None
    routing_key: str | None
    options: Mapping[str, Any] | None


class Queue(Model):
    """The declaration of a queue. A parameter is None if the default applies."""

    kind = "Queue"
    _shape = QueueInfo
    info: QueueInfo

    exchange: Field[str | None] = Field("The exchange it is bound to.")
    exchange_type: Field[str | None] = Field("The type of the exchange.")
    routing_key: Field[str | None] = Field("The routing key it is bound by.")
    options: Field[Mapping[str, Any] | None] = Field("Other options for kombu.")

    @property
    def app(self) -> str:
        return self._path[0]

    def stats(self) -> QueueVitalsInfo:
        """Return the current figures of the queue.

        ``waiting`` is the sum of ``depth``, the messages in the queue, and ``reserved``, the tasks
        that workers have received and not started. The others are ``consumers``, ``oldest_s``,
        ``in_rate`` and ``out_rate``.
        """
        return self._calls.read(QueueVitalsInfo, "GET", path_of(*self._path, "stats"))

    def waiting(self, limit: int = 20) -> list[WaitingTaskInfo]:
        """Return the first waiting tasks in order, without changing them.

        Raises ``NotSupported`` if the broker (RabbitMQ) cannot show tasks without changing them.
        """
        return self._calls.read_all(
            WaitingTaskInfo, "GET", path_of(*self._path, "tasks"), query={"limit": limit}
        )

    def contents(self, limit: int = 20, *, redeliver: bool = False) -> QueueContentsInfo:
        """Return the first unfinished ``tasks`` of each stage, and the ``counts`` of all.

        A task is ``running``, ``reserved``, ``queued``, ``limited``, ``paused`` or ``scheduled``.

        Args:
            redeliver: Also list the messages that RabbitMQ has, which marks them as redelivered.
                Without it, ``needs_peek`` shows whether there are any.
        """
        verb, last = ("POST", "peek") if redeliver else ("GET", "contents")
        path = path_of(*self._path, last)
        return self._calls.read(QueueContentsInfo, verb, path, query={"limit": limit})

    def purge(self, expect: int | None = None) -> int:
        """Delete the waiting tasks, also those of limits and pauses, and return their number.

        If there are far more than ``expect``, delete nothing and raise ``Conflict``.
        """
        if expect is None and (stats := self.stats()).depth is not None:
            expect = stats.depth + (stats.get("limited") or 0)
        query = {"expect": expect}
        return int(self._calls.info("POST", path_of(*self._path, "purge"), query=query)["purged"])

    def pause(self) -> OkInfo:
        """Pause the queue: no worker of its app consumes from it until it is resumed.

        The answer's ``note`` names the workers that only a running watch keeps from it. With
        ``is_partial``, some workers go on consuming.
        """
        return self._calls.read(OkInfo, "POST", path_of(*self._path, "pause"))

    def resume(self) -> OkInfo:
        """Resume the queue: workers consume from it again."""
        return self._calls.read(OkInfo, "POST", path_of(*self._path, "resume"))

    def update(self, *, if_match: str | None = None, **changes: Unpack[QueueChanges]) -> Self:  # type: ignore[override]
        """Change parameters, and return the queue. None resets a parameter."""
        return super().update(if_match=if_match, **changes)

    def send(self, url: str, **options: Unpack[UrlOptions]) -> Task:
        """Queue a URL for a worker to request; see ``App.queue_url``."""
        return queue_url(self._calls, self.app, self.name, url, **options)


class Queues(Section[Queue]):
    """The queues of an app."""

    model = Queue

    def add(
        self,
        name: str,
        exchange: str | None = None,
        exchange_type: str | None = None,
        routing_key: str | None = None,
        nowait: bool = False,
        *,
        must_be_new: bool = False,
        if_match: str | None = None,
        **options: Any,
    ) -> Queue:
        """Declare a queue, or change its declaration, and return it.

        Args:
            exchange: The exchange it is bound to; the queue's name if None.
            exchange_type: The type of the exchange; direct if None.
            routing_key: The routing key; the queue's name if None.
            options: Other kombu options for the queue, exchange and binding; also as one
                mapping, ``options={...}``.
        """
        members = {
            "exchange": exchange,
            "exchange_type": exchange_type,
            "routing_key": routing_key,
            "options": {**(options.pop("options", None) or {}), **options} or None,
        }
        return self._put(name, members, nowait=nowait, must_be_new=must_be_new, if_match=if_match)

    def purge(self, name: str, *, expect: int | None = None) -> PurgedInfo:
        """Delete the waiting messages of a queue, and return the answer with the number ``purged``.

        That includes the tasks that wait for a limit or a pause; ``limited`` counts those that
        stay. If there are far more tasks than ``expect``, delete nothing and raise ``Conflict``.
        """
        path = path_of(*self._path, name, "purge")
        return self._calls.read(PurgedInfo, "POST", path, query={"expect": expect})


class Consumers(Section[Queue]):
    """The queues that an instance consumes from, by name."""

    model = Queue

    def __init__(self, calls: Calls, app: str, instance: str) -> None:
        super().__init__(calls, (app, "instances", instance, "queues"))
        self._app = app
        self._instance = instance

    def values(self) -> list[Queue]:
        """Return the queues with their declarations."""
        names = self.all_names()
        if not names:
            return []
        declared = Queues(self._calls, (self._app, "queues"))
        by_name = {queue.name: queue for queue in declared.all()}
        queues = []
        for name in names:
            with suppress(NotFound):  # its application no longer declares it
                queues.append(by_name.get(name) or self.get(name))
        return queues

    def add(self, queue: str | Queue, nowait: bool = False) -> None:
        """Make the instance consume from a queue."""
        self._calls.ask("PUT", written_path(*self._path, name_of(queue), nowait=nowait))

    def delete(self, queue: str | Queue, nowait: bool = False) -> None:  # type: ignore[override]
        """Stop the instance from consuming from a queue."""
        self._calls.ask("DELETE", written_path(*self._path, name_of(queue), nowait=nowait))

    def _path_to(self, name: str, members: Mapping[str, Any]) -> tuple[str, ...]:
        del members
        return (self._app, "queues", name)

    def __repr__(self) -> str:
        return f"<Consumers: {self._instance}>"
