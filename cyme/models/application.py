"""The settings of the user's Celery application.

The application's own interpreter loads it and reports them (``cyme.inside.programs.reader``). The
parameters of the app take precedence over these settings, and these over Cyme's defaults.

Laws:

* No record stores these settings. Cyme reads them again when the application changes.
* If Cyme knows only the name of a queue, it declares the queue as the application does, or would.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any

from msgspec import Struct

from cyme.models.bundles import path_in_bundle
from cyme.models.records import PLAIN, App, Broker, BrokerOptions, Instance, Queue, Targets
from cyme.values import replace, repr_without
from cyme.worker_protocol.worker_command import OF_COMMAND

#: Placeholder for the name in the declaration of a queue that the application does not list.
ANY_QUEUE = "<queue>"


class ApplicationSource(Struct, frozen=True, kw_only=True):
    """The inputs for loading an application. Different inputs may give different settings."""

    celery_app: str  # or the name of the worker command that chooses it
    python: str
    #: Absolute path of the working directory, or None for a directory of Cyme's.
    workdir: str | None = None
    env: tuple[tuple[str, str], ...] = ()
    settings: tuple[str, ...] = ()  # Celery settings given to Cyme, as ``name=value``
    #: The worker options that affect loading, as the words of a command line.
    options: tuple[str, ...] = ()
    is_command: bool = False  # whether a worker command chooses it

    __repr__ = repr_without("env", "options", "is_command")

    @property
    def arguments(self) -> tuple[str, ...]:
        """The arguments for ``cyme.inside.loading.load``."""
        return (*([OF_COMMAND] if self.is_command else []), *self.options, "--", *self.settings)


class Declaration(Struct, frozen=True, kw_only=True):
    """An application's declaration of a queue. The fields are those of ``Queue``."""

    name: str
    exchange: str
    exchange_type: str
    routing_key: str
    options: str | None = None

    @property
    def is_broadcast(self) -> bool:
        """Whether each worker gets its own queue instead of this one, as with ``Broadcast``."""
        options = json.loads(self.options or "{}")
        return self.exchange_type == "fanout" and bool(options.get("queue_auto_delete"))

    def of(self, queue: Queue) -> Queue:
        """Apply this declaration to a queue that is known only by its name."""
        declared = replace(
            queue,
            exchange=self.exchange.replace(ANY_QUEUE, queue.name),
            exchange_type=self.exchange_type,
            routing_key=self.routing_key.replace(ANY_QUEUE, queue.name),
            options=self.options,
        )
        return queue if declared.is_plain else declared


@dataclass(frozen=True, slots=True, kw_only=True)
class Application:
    """The settings that an application reports."""

    celery: str = ""
    broker_url: str | None = field(default=None, repr=False)
    broker_options: BrokerOptions = PLAIN
    #: Broker options that Cyme cannot use, because they are Python objects.
    left_out: tuple[str, ...] = ()
    queues: tuple[Declaration, ...] = ()
    #: The queues that its workers consume from by default.
    consumed: tuple[str, ...] = ()
    #: Its declaration for queues that it does not list, or None if it refuses to create them.
    missing_queue: Declaration | None = None
    pool: str | None = None
    concurrency: int | None = None
    prefetch_multiplier: int | None = None  # 0 sets no limit
    process_start_timeout_s: float | None = None
    result_backend: str | None = field(default=None, repr=False)
    timezone: str = ""
    #: Whether its tasks are acknowledged after they have run, unless a task overrides that.
    acks_late: bool = False
    #: Whether each of its workers has a queue of its own (``worker_direct``).
    is_direct: bool = False
    #: The settings that the application sets, among those that Cyme sets or shows. The name of
    #: the field is on the wire, and in the kept answers of the reader.
    said: tuple[str, ...] = ()
    worker_options: tuple[str, ...] = ()
    #: Its own code that runs when a worker starts or ends: signal handlers, boot steps, ...
    lifecycle_hooks: tuple[str, ...] = ()
    tasks: tuple[str, ...] = ()
    has_own_tasks: bool = True  # whether ``cyme.tasks`` can be imported beside it
    #: Its source files and their modification times, in nanoseconds since 1970.
    files: tuple[tuple[str, int], ...] = field(default=(), repr=False, compare=False)
    #: Whether it was loaded with the parameter ``broker``. ``broker_url`` is still its own.
    is_broker_overridden: bool = False
    #: The options of ``celery worker`` that its environment sets, such as ``loglevel``.
    option_variables: tuple[str, ...] = ()
    included: tuple[str, ...] = ()  # the modules in ``CELERY_WORKER_INCLUDE``
    autoscale: tuple[int, ...] = ()  # the maximum and the minimum in ``CELERY_WORKER_AUTOSCALE``
    #: The tasks of its ``beat_schedule`` that run daily or more often, with their longest pauses.
    beat_periods_s: tuple[tuple[str, float], ...] = field(default=(), compare=False)
    own_strategies: tuple[str, ...] = ()  # the tasks that have a ``Strategy`` of their own
    #: The additions to a worker that its Celery cannot have, each with the reason.
    missing_additions: tuple[tuple[str, str], ...] = ()
    accepts_pickle: bool = False  # in messages or in results
    #: The name and the path of each of its own packages and top-level modules.
    packages: tuple[tuple[str, str], ...] = field(default=(), repr=False, compare=False)
    #: Each task that takes only certain arguments, with their names, separated by spaces.
    arguments: tuple[tuple[str, str], ...] = field(default=(), repr=False, compare=False)
    targets: Targets = field(default=(), repr=False, compare=False)  # when it was loaded
    #: The tasks that only one entry of its ``beat_schedule`` sends.
    single_beat_tasks: tuple[str, ...] = field(default=(), compare=False)
    soft_shutdown_s: float = 0.0  # how long its tasks may go on after QUIT
    #: Those of its ``lifecycle_hooks`` whose code shows that they take no port, lock or file.
    harmless_hooks: tuple[str, ...] = ()
    node: str = ""  # the node name that its worker command or its environment gives, unexpanded
    load_took_s: float = field(default=0.0, compare=False)  # 0 if an earlier Cyme loaded it
    #: Whether its load opens a port or starts a process, so that no fork server is of any use.
    needs_cold_start: bool = field(default=False, compare=False)
    #: The queue of each task, unless a function or a routing key chooses it.
    routes: tuple[tuple[str, str], ...] = field(default=(), repr=False, compare=False)
    #: The parameters of each task, separated by spaces: the digit of its kind in ``inspect``, its
    #: name, and ``=`` if it has a default.
    signatures: tuple[tuple[str, str], ...] = field(default=(), repr=False, compare=False)
    workdir: str | None = field(default=None, compare=False)  # that it was loaded in
    #: The entries of its ``beat_schedule``, each with the reason why Cyme cannot send it, if there
    #: is one. None if they are not known.
    beat_entries: tuple[tuple[str, str], ...] | None = field(
        default=None, repr=False, compare=False
    )
    #: The variable that names a broker only to Celery's command, and the application's own URL
    #: beside it. Programs that send tasks use the latter.
    broker_variable: str = field(default="", compare=False)
    senders_url: str | None = field(default=None, repr=False, compare=False)
    #: The tasks that an entry of its ``beat_schedule`` sends at an interval, and not by the clock.
    interval_tasks: tuple[str, ...] = field(default=(), compare=False)
    #: Django's settings that name a SQLite database or the uploads, each with its absolute path.
    #: None for any other application.
    data_paths: tuple[tuple[str, str], ...] | None = field(default=None, compare=False)
    #: Whether it has a ``beat_schedule``, and no scheduler that keeps entries elsewhere.
    is_beat_schedule_whole: bool = field(default=False, compare=False)

    @property
    def shipped_data(self) -> dict[str, str]:
        """Those of its ``data_paths`` that are inside a bundle, relative to that."""
        places = {setting: path_in_bundle(path) for setting, path in self.data_paths or ()}
        return {setting: place for setting, place in places.items() if place}

    def without_details(self) -> Application:
        """Return it without the large fields, which only the branch that loaded it needs."""
        return replace(
            self,
            files=(),
            packages=(),
            arguments=(),
            targets=(),
            routes=(),
            signatures=(),
            beat_entries=None,
        )

    @property
    def broker(self) -> Broker | None:
        return Broker(self.broker_url, self.broker_options) if self.broker_url else None

    def declares(self, name: str) -> bool:
        return any(each.name == name for each in self.queues)

    def declared(self, queue: Queue) -> Queue:
        """Return a queue with its declaration in Cyme if it has one, else the application's."""
        if not queue.is_plain:
            return queue
        declaration = next(
            (each for each in self.queues if each.name == queue.name), self.missing_queue
        )
        return queue if declaration is None else declaration.of(queue)


def application_of(data: Mapping[str, Any]) -> Application:
    """Convert the reader's report. A malformed report raises a built-in exception."""
    options = BrokerOptions(
        transport=data["transport"],
        ssl=data["ssl"],
        login_method=data["login_method"] or None,
        serializer=data["serializer"] or "",
        accepts=tuple(data["accepts"]),
        control_exchange=data["control_exchange"] or "",
        event_exchange=data["event_exchange"] or "",
        has_credential_provider=data.get("has_credential_provider", False),
    )
    missing = data["missing_queue"]
    paths = data.get("data_paths")
    entries = data.get("beat_entries")
    return Application(
        celery=data["celery"],
        broker_url=data["broker_url"] or None,
        broker_options=options,
        broker_variable=data.get("broker_variable", ""),
        senders_url=data.get("senders_url"),
        left_out=tuple(data["left_out"]),
        queues=tuple(map(_declaration, data["queues"])),
        consumed=tuple(data["consumed"]),
        missing_queue=None if missing is None else _declaration(missing),
        pool=data["pool"] or None,
        concurrency=data["concurrency"] or None,
        prefetch_multiplier=data["prefetch_multiplier"],
        process_start_timeout_s=data["process_start_timeout_s"],
        result_backend=data["result_backend"] or None,
        timezone=data["timezone"],
        acks_late=data["acks_late"],
        is_direct=data["is_direct"],
        said=tuple(data["said"]),
        worker_options=tuple(data["worker_options"]),
        lifecycle_hooks=tuple(data.get("lifecycle_hooks", ())),
        harmless_hooks=tuple(data.get("harmless_hooks", ())),
        node=data.get("node", ""),
        tasks=tuple(data["tasks"]),
        is_broker_overridden=data.get("is_broker_overridden", False),
        option_variables=tuple(data.get("option_variables", ())),
        included=tuple(data.get("included", ())),
        autoscale=tuple(data.get("autoscale") or ()),
        beat_periods_s=tuple(sorted(data.get("beat_periods_s", {}).items())),
        single_beat_tasks=tuple(data.get("single_beat_tasks", ())),
        interval_tasks=tuple(data.get("interval_tasks", ())),
        is_beat_schedule_whole=data.get("is_beat_schedule_whole", False),
        beat_entries=None if entries is None else tuple(sorted(entries.items())),
        data_paths=None if paths is None else tuple(sorted(paths.items())),
        soft_shutdown_s=max(0.0, data.get("soft_shutdown_s") or 0.0),
        own_strategies=tuple(data.get("own_strategies", ())),
        missing_additions=tuple(sorted(data.get("missing_additions", {}).items())),
        accepts_pickle=data.get("accepts_pickle", False),
        packages=tuple(map(tuple, data.get("packages", ()))),
        arguments=tuple(sorted(data.get("arguments", {}).items())),
        routes=tuple(sorted(data.get("routes", {}).items())),
        signatures=tuple(sorted(data.get("signatures", {}).items())),
        targets=tuple(map(tuple, data.get("targets", ()))),
        needs_cold_start=data.get("needs_cold_start", False),
        workdir=data.get("workdir"),
        load_took_s=data.get("load_took_s", 0.0),
        has_own_tasks=data["has_own_tasks"],
        files=tuple((path, int(at)) for path, at in data["files"]),
    )


def _declaration(data: Mapping[str, Any]) -> Declaration:
    texts = {
        name: data[name] or "" for name in ("name", "exchange", "exchange_type", "routing_key")
    }
    options = json.dumps(data["options"], sort_keys=True) if data["options"] else None
    return Declaration(**texts, options=options)


#: Returns the settings of the deployed application of an instance, or of an app alone. It returns
#: None if they name no application, or if its settings are not known.
FindApplication = Callable[[Instance | None, App | None], Application | None]


def no_application(_instance: Instance | None, _app: App | None) -> None:
    """A ``FindApplication`` that knows no application."""
