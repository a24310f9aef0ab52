"""Consumers: which queues an instance consumes from."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial

from msgspec import UNSET

from cyme.api.operations import ApiRequest, Resource, operation
from cyme.api.queues import ConsumersCancelled, QueueReply, queue_reply
from cyme.api.replies import Ok, created, path_of
from cyme.errors import NotFound

_ALL = "/{app}/instances/{name}/queues"


class ConsumersResource(Resource):
    @operation("List the queues that an instance consumes from", f"GET {_ALL}")
    def list_consumers(self, req: ApiRequest, app: str, name: str) -> Sequence[str]:
        return self._service.consumers.of(app, name)

    @operation("List the queues of all instances", "GET /cluster/consumers")
    def list_all_consumers(self, req: ApiRequest) -> Mapping[str, Sequence[str]]:
        """List the queues by instance. An instance that names none has those of its application."""
        return self._service.consumers.all()

    @operation("Show a queue that an instance consumes from", f"GET {_ALL}/{{queue}}")
    def show_consumer(self, req: ApiRequest, app: str, name: str, queue: str) -> QueueReply:
        self._check_consumed(app, name, queue)
        return queue_reply(QueueReply, self._service.queues.get(app, queue))

    @operation(
        "Make an instance consume from a queue", f"PUT {_ALL}[/!]/{{queue}}", statuses=(200, 201)
    )
    def add_consumer(self, req: ApiRequest, app: str, name: str, queue: str) -> Ok:
        path = (app, "instances", name, "queues", queue)
        add = partial(self._service.consumers.add, app, name, queue)
        if self._write(req, add, *path, check=partial(self._check_new, app, name, queue)):
            created(req.resp, path_of(*path))
        return Ok()

    @operation("Make an instance stop consuming from a queue", f"DELETE {_ALL}[/!]/{{queue}}")
    def cancel_consumer(
        self, req: ApiRequest, app: str, name: str, queue: str
    ) -> ConsumersCancelled:
        path = (app, "instances", name, "queues", queue)
        cancel = partial(self._service.consumers.cancel, app, name, queue)
        return ConsumersCancelled(warning=self._write(req, cancel, *path) or UNSET)

    def _check_consumed(self, app: str, name: str, queue: str) -> None:
        if queue not in self._service.consumers.of(app, name):
            raise NotFound.of("consumer", queue, f"The instance {name!r} does not consume from it.")

    def _check_new(self, app: str, name: str, queue: str) -> None:
        instance = self._service.find.instance(name, app)
        # An application may declare any queue, so only an instance without one is checked.
        if self._service.find.effective(instance).application_name is None:
            self._service.find.direct_or_declared(app, queue)
