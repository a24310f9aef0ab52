"""Serializes Cyme's messages for workers that accept only their application's custom serializer.

Remote control and queued URLs then go through the application's interpreter, which stays loaded for
that. Cyme's workers answer, and send events, in JSON. Only the replies of watched workers are read
there too, and only by the application that ``cyme watch -A`` names.
"""

from __future__ import annotations

import json
from functools import partial
from typing import Final

from cyme.base.greenlets.detached import DetachedCalls
from cyme.brokers.connection.serializers import Decode, Serialized, by_stock_serializer
from cyme.brokers.keys import broker_key
from cyme.brokers.task_interfaces import TaskGateway
from cyme.controller.application.sources import source_of
from cyme.controller.application.specs import broker_of
from cyme.controller.applications import OWN_PYTHON, Applications
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import (
    AWAIT_LOAD,
    BrokerUnavailable,
    CymeError,
    NotFound,
    NotSupported,
    still_loading,
)
from cyme.models.prepared_tasks import AppCode
from cyme.models.records import App, Broker, Instance
from cyme.peers.remote import remote
from cyme.values import replace

#: Timeout for an application to load, and how long a caller waits for that, in seconds.
LOAD_TIMEOUT_S: Final = 60.0
CALLER_WAIT_S: Final = 15.0


class OwnSerializers(UseCases):
    def __init__(
        self,
        context: Context,
        applications: Applications,
        gateway: TaskGateway,
        watched_app: str | None = None,
    ) -> None:
        super().__init__(context)
        self._applications = applications
        self._gateway = gateway
        self._watched_app = watched_app
        self._calls = DetachedCalls()  # a caller's timeout must not end the interpreter

    def stop(self, timeout_s: float) -> None:
        self._calls.stop(timeout_s)

    def serialize(self, body: object, broker: Broker) -> Serialized:
        """Serialize a body for the workers of a broker. Implements ``Serialize``."""
        try:
            return by_stock_serializer(body, broker)
        except NotSupported:
            user = self._application_of(broker)
            if user is None:
                raise
        app, instance = user
        call = partial(
            self._applications.at,
            app,
            self.serialize_here,
            instance=None if instance is None else instance.name,
            body=json.dumps(body),
            timeout_s=LOAD_TIMEOUT_S,
        )
        try:
            if (done := self._calls.make(call, CALLER_WAIT_S)) is not None:
                return done
        except NotSupported:
            raise
        except CymeError as exc:
            if not exc.suggests(AWAIT_LOAD):
                raise BrokerUnavailable(
                    f"The app {app.name!r} accepts only its own serializer. {exc.detail}"
                ) from exc
        raise still_loading(f"The application of {app.name!r} has to serialize the message")

    def decoder_of(self, broker: Broker) -> Decode | None:
        """Return what reads the replies of watched workers. Implements ``DecoderOf``.

        It loads their application first, which must not count as the time of a worker.
        """
        app = self._records.app(self._watched_app or "")
        if (
            app is None
            or broker.options.serializer == "json"
            or broker != self._find.broker_of(app)
        ):
            return None

        def decode(message: Serialized) -> object:
            try:
                return ask(message)
            except CymeError as exc:
                raise ValueError(exc.detail) from exc

        def ask(message: Serialized) -> object:
            call = partial(self._gateway.decode_by_application, self._code_of(app, None), message)
            done = self._calls.make(lambda: [call(timeout_s=LOAD_TIMEOUT_S)], CALLER_WAIT_S)
            if done is None:
                raise still_loading(f"The application of {app.name!r} has to read the replies")
            return done[0]

        ask(Serialized(b"", "application/data", "binary"))  # kombu passes this type through
        return decode

    def _application_of(self, broker: Broker) -> tuple[App, Instance | None] | None:
        """Return the app, or instance, whose application has the options of a broker."""
        default = self._default_broker
        lookup = self._find_application
        fallback = None
        options = replace(broker.options, app="", directory="")
        for app in self._records.apps():
            for instance in (None, *self._records.instances_of(app.name)):
                application = lookup(instance, app)
                if application is not None and application.broker_options == options:
                    if broker_key(broker_of(instance, app, default, lookup)) == broker_key(broker):
                        return app, instance
                    # Its workers may be on their earlier broker.
                    fallback = fallback or (app, instance)
        return fallback

    @remote(writes=False)
    def serialize_here(
        self, app: App, instance: str | None, body: str, *, timeout_s: float
    ) -> Serialized:
        code = self._code_of(app, instance)
        return self._gateway.serialize_by_application(code, body, timeout_s=timeout_s)

    def _code_of(self, app: App, instance: str | None) -> AppCode:
        record = None if instance is None else self._records.instance(instance)
        spec = self._applications.spec_in_use(record, app)
        source = source_of(spec, OWN_PYTHON)
        application = self._find_application(record, app)
        if source is None:
            raise NotFound(f"The app {app.name!r} has no application.")
        name = app.name if instance is None else f"{app.name}/{instance}"
        return AppCode(name, source, hash(application and application.files))
