"""The parameters that apps and instances share: how a worker is run.

The order of the fields is their order on the wire, so a new one goes last.
``docs/development.rst`` lists the other steps that a new parameter needs.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from cyme.base.text.masking import secrets_of
from cyme.errors import InvalidRequest
from cyme.models.access import Role
from cyme.models.broker import Broker
from cyme.models.fields import Effect, Kind, Parameter, declared, parameters_of
from cyme.models.pools import POOLS
from cyme.models.unknown import UnknownFields, unknown_fields
from cyme.models.variables import ALL_VARIABLES, merged_env
from cyme.models.worker_options import read_arguments
from cyme.worker_protocol.additions import ADDITIONS, EARLIER_ADDITIONS

#: Names and values, sorted.
Pairs = tuple[tuple[str, str], ...]

CONCURRENCY_MAX = max(pool.concurrency_max for pool in POOLS.values())

#: The sections of the page's form, in their order.
GROUPS = ("Work", "Connections", "Celery", "Place", "Code")
WORK, CONNECTIONS, CELERY, PLACE, CODE = GROUPS


@dataclass(frozen=True, slots=True, kw_only=True)
class WorkerSpec:
    """How a worker is run. A field that is None takes the app's value, or else the default.

    ``env`` adds to the app's variables only if ``unset_env`` is not None. Up to Cyme 0.2 it
    replaced them, and the records of those versions keep that meaning wherever they come from.
    """

    broker: Broker | None = declared(
        None,
        Parameter(
            Kind.BROKER,
            "Broker",
            "Such as amqp://user:password@host:5672/vhost. Asterisks in place of the password "
            "keep the present one.",
            usual="the Celery application's, else the branch's",
            group=CONNECTIONS,
            effect=Effect.RESTART,
            is_secret=True,
        ),
    )
    result_backend: str | None = declared(
        None,
        Parameter(
            Kind.URL,
            "Result backend",
            "The URL of the server that stores the results of tasks.",
            usual="the Celery application's; without an application, the broker",
            group=CONNECTIONS,
            effect=Effect.RESTART,
            is_secret=True,
        ),
    )
    pool: str | None = declared(
        None,
        Parameter(
            Kind.CHOICE,
            "Pool",
            "The pool runs tasks in processes, threads or greenlets.",
            choices=tuple(POOLS),
            usual="prefork",
            group=WORK,
            effect=Effect.RESTART,
        ),
    )
    min_concurrency: int | None = declared(
        None,
        Parameter(
            Kind.NUMBER,
            "Min concurrency",
            "The pool grows and shrinks between the two limits.",
            least=1,
            most=CONCURRENCY_MAX,
            usual="1",
            group=WORK,
            effect=Effect.POOL,
        ),
    )
    max_concurrency: int | None = declared(
        None,
        Parameter(
            Kind.NUMBER,
            "Max concurrency",
            "The worker runs at most this many tasks at a time.",
            least=1,
            most=CONCURRENCY_MAX,
            usual="1",
            group=WORK,
            effect=Effect.POOL,
        ),
    )
    arguments: str | None = declared(
        None,
        Parameter(
            Kind.TEXT,
            "Worker options",
            "As on a command line: --time-limit=300 --max-tasks-per-child=100",
            group=CELERY,
            effect=Effect.RESTART,
        ),
    )
    extra_config: str | None = declared(
        None,
        Parameter(
            Kind.TEXT,
            "Celery settings",
            "Separated by spaces: task_acks_late=true worker_prefetch_multiplier=1",
            group=CELERY,
            effect=Effect.RESTART,
        ),
    )
    is_enabled: bool | None = declared(
        None,
        Parameter(
            Kind.FLAG,
            "Enabled",
            "A disabled instance has no worker.",
            usual="yes",
            group=WORK,
            effect=Effect.START_STOP,
        ),
    )
    celery_app: str | None = declared(
        None,
        Parameter(
            Kind.TEXT,
            "Celery application",
            "A module or module:attribute, as for celery -A: proj.celery:app",
            most=256,
            usual="Cyme's own",
            group=CODE,
            effect=Effect.RESTART,
            role=Role.ADMIN,
        ),
    )
    workdir: str | None = declared(
        None,
        Parameter(
            Kind.PATH,
            "Working directory",
            "An absolute path that exists on every machine that may run the worker.",
            group=CODE,
            effect=Effect.RESTART,
            role=Role.ADMIN,
        ),
    )
    python: str | None = declared(
        None,
        Parameter(
            Kind.PATH,
            "Python",
            "The interpreter of a virtual environment: /srv/app/bin/python",
            usual="the bundle's, or the branch's own",
            group=CODE,
            effect=Effect.RESTART,
            role=Role.ADMIN,
        ),
    )
    env: Pairs | None = declared(
        None,
        Parameter(
            Kind.ENV,
            "Environment",
            "The worker's variables, one NAME=value a line. Write a value of several lines as "
            '"one\\ntwo". The command sets a single one as env.NAME=value.',
            group=CODE,
            effect=Effect.RESTART,
            role=Role.ADMIN,
            is_secret=True,
        ),
    )
    labels: Pairs | None = declared(
        None,
        Parameter(
            Kind.LABELS,
            "Labels",
            "Such as zone=a,disk=ssd. The worker runs only on branches that have all of them.",
            group=PLACE,
            effect=Effect.PLACEMENT,
        ),
    )
    stop_timeout: float | None = declared(
        None,
        Parameter(
            Kind.DURATION,
            "Time for tasks at a stop",
            "Such as 90s or 5m. A stopping worker drops the tasks that run longer.",
            usual="the branch's setting, by default no limit",
            group=WORK,
        ),
    )
    show_arguments: bool | None = declared(
        None,
        Parameter(
            Kind.FLAG,
            "Show arguments of tasks",
            "Operators can read and search them, and the results. Leave it off if they contain "
            "secrets that Cyme does not mask.",
            usual="no",
            group=WORK,
        ),
    )
    restart_order: str | None = declared(
        None,
        Parameter(
            Kind.CHOICE,
            "Restart order",
            "With stop-first, the next worker starts when the old one has ended. A worker that "
            "owns a port, a lock or a file needs that.",
            choices=("start-first", "stop-first"),
            usual="chosen by the application's hooks",
            group=WORK,
        ),
    )
    max_memory: int | None = declared(
        None,
        Parameter(
            Kind.SIZE,
            "Max memory",
            "Such as 512M or 1.5G, for all processes of a worker together. A worker that uses more "
            "finishes its tasks and is replaced.",
            least=1024**2,
            usual="no limit",
            group=WORK,
        ),
    )
    preload: bool | None = declared(
        None,
        Parameter(
            Kind.FLAG,
            "Preload",
            "Workers are forked from a process that has loaded the application. They start sooner "
            "and share its memory.",
            usual="no",
            group=WORK,
        ),
    )
    disabled_additions: tuple[str, ...] | None = declared(
        None,
        Parameter(
            Kind.CHOICES,
            "Disabled additions",
            "The worker runs without these additions of Cyme to Celery, such as cancel, limits.",
            choices=(*ADDITIONS, *EARLIER_ADDITIONS),
            usual="none",
            group=CODE,
            effect=Effect.RESTART,
            role=Role.ADMIN,
        ),
    )
    unset_env: tuple[str, ...] | None = declared(
        None,
        Parameter(
            Kind.NAMES,
            "Unset variables",
            "The worker does not get these variables of its app, such as DEBUG, AWS_*. With * it "
            "gets none; leave this empty to add the instance's environment to the app's.",
            group=CODE,
            effect=Effect.RESTART,
            role=Role.ADMIN,
        ),
    )
    #: The URLs of ``broker`` and ``result_backend`` that an operator has set (``models.trust``).
    operator_urls: tuple[str, ...] | None = field(default=None, repr=False)
    worker_command: str | None = declared(
        None,
        Parameter(
            Kind.TEXT,
            "Worker command",
            "The application's own command that starts a worker: airflow celery worker. It must be "
            "a Python program, and no shell runs it.",
            most=1024,
            usual="celery worker",
            group=CODE,
            effect=Effect.RESTART,
            role=Role.ADMIN,
        ),
    )
    bundle: str | None = declared(
        None,
        Parameter(
            Kind.TEXT,
            "Bundle",
            "The code that cyme deploy --from has shipped. In the working directory and the "
            "environment, /bundle stands for its directory.",
            most=64,
            usual="none",
            group=CODE,
            effect=Effect.RESTART,
            role=Role.ADMIN,
        ),
    )
    masked_keys: str | None = declared(
        None,
        Parameter(
            Kind.TEXT,
            "Masked keys",
            "Such as iban,card. In the arguments and results of tasks, Cyme masks the value under "
            "each key that contains one of these.",
            most=1024,
            usual="only password, token and the like",
            group=WORK,
        ),
    )
    default_concurrency: int | None = declared(
        None,
        Parameter(
            Kind.NUMBER,
            "Default concurrency",
            "The size of the pool if neither the limits nor the application set one.",
            least=1,
            most=CONCURRENCY_MAX,
            usual="1",
            effect=Effect.POOL,
        ),
    )
    links: Pairs | None = declared(
        None,
        Parameter(
            Kind.LINKS,
            "Links of tasks",
            "Links from each task to your tools, one NAME=URL a line. A URL may contain {id}, "
            "{name}, {worker}, {release}, {from} and {to}. The command sets one as links.NAME=URL.",
            group=CONNECTIONS,
        ),
    )
    unknown: UnknownFields | None = unknown_fields()

    @property
    def application_name(self) -> str | None:
        """``celery_app``, or else the worker command without options; None for Cyme's own."""
        if self.celery_app is not None or self.worker_command is None:
            return self.celery_app
        return command_name(self.worker_command)

    @property
    def unset_variables(self) -> tuple[str, ...]:
        """The patterns for the variables of its app that an instance with this spec lacks."""
        if self.unset_env is None:
            return () if self.env is None else ALL_VARIABLES
        return self.unset_env

    @property
    def secrets(self) -> frozenset[str]:
        """The secret values that a worker gets, and that its output may therefore contain."""
        urls = (self.broker.url if self.broker else None, self.result_backend)
        return secrets_of(env_map(self), urls)

    @property
    def user(self) -> tuple[str, str]:
        """The worker's ``--uid`` and ``--gid``; empty where they are not set."""
        try:
            options = dict(read_arguments(self.arguments or "").options)
        except InvalidRequest:  # a newer Cyme wrote them; the launch is refused
            options = {}
        env = env_map(self)
        return (
            options.get("--uid") or env.get("CELERY_WORKER_UID", ""),
            options.get("--gid") or env.get("CELERY_WORKER_GID", ""),
        )

    def over(self, defaults: WorkerSpec) -> WorkerSpec:
        """Return this spec with its unset fields taken from ``defaults``."""
        given = {
            name: value
            for name in self.__dataclass_fields__
            if (value := getattr(self, name)) is not None
        }
        if given.pop("unset_env", None) is not None and defaults.env:
            variables = merged_env(env_map(defaults), env_map(self), self.unset_variables)
            given["env"] = tuple(sorted(variables.items()))
        if self.celery_app is not None:  # the command of the defaults starts another application
            given["worker_command"] = self.worker_command
        elif self.worker_command is not None:
            given["celery_app"] = None
        if self.operator_urls and defaults.operator_urls:
            given["operator_urls"] = (*defaults.operator_urls, *self.operator_urls)
        spec = replace(defaults, **given) if given else defaults
        if spec.bundle and given.keys() & {"arguments", "env"} and not spec.user[0]:
            return spec.with_user_of(defaults)  # other options must not give it the branch's user
        return spec

    def with_user_of(self, other: WorkerSpec) -> WorkerSpec:
        user, group = other.user
        if not user:
            return self
        variables = {"CELERY_WORKER_UID": user, "CELERY_WORKER_GID": group}
        return replace(self, env=tuple(sorted({**env_map(self), **variables}.items())))


WORKER_PARAMETERS = parameters_of(WorkerSpec)

#: The values that apply if neither the instance nor its app sets them.
DEFAULT_SPEC = WorkerSpec(pool="prefork", min_concurrency=1, max_concurrency=1, is_enabled=True)


def command_name(command: str) -> str:
    """Return a worker command without its options, which may contain a secret."""
    return re.split(r" -(?![mu] )", command)[0]


def env_map(spec: WorkerSpec) -> Mapping[str, str]:
    return dict(spec.env or ())
