"""The base of all models of objects in a cluster."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from datetime import datetime
from typing import Any, Generic, Self, TypedDict, TypeVar, overload

from cyme.client.calls import Calls, object_of
from cyme.client.info import Info
from cyme.client.messages import Reply, path_of, written_path
from cyme.client.replies.workers import BrokerInfo

T_co = TypeVar("T_co", covariant=True)
M = TypeVar("M", bound="Model")


class Field(Generic[T_co]):
    """A member of a representation, as an attribute of its model."""

    def __init__(self, doc: str, read: Callable[[Any], T_co] = lambda value: value) -> None:
        self._read = read
        self._name = ""
        self.__doc__ = doc

    def __set_name__(self, owner: type, name: str) -> None:
        self._name = name

    @overload
    def __get__(self, model: None, owner: type) -> Field[T_co]: ...
    @overload
    def __get__(self, model: Model, owner: type) -> T_co: ...
    def __get__(self, model: Model | None, owner: type) -> Field[T_co] | T_co:
        if model is None:
            return self
        return self._read(model.member(self._name))


def moment(value: Any) -> datetime | None:
    """Parse an ISO 8601 time."""
    return None if value is None else datetime.fromisoformat(value)


def mapping(value: Any) -> Mapping[str, str]:
    """Return a mapping; it is empty if the value is missing."""
    return {} if value is None else dict(value)


def names(value: Any) -> tuple[str, ...]:
    """Return the names as a tuple; it is empty if the value is missing."""
    return () if value is None else tuple(value)


class Model:
    """An object in a cluster, as it was when it was last read.

    Two models are equal if they are of the same kind and name the same thing. ``etag`` is the
    entity tag of the representation, None if it has none. A model with ``is_partial`` lacks some
    members, and reads them on access.
    """

    kind = "thing"
    _shape: type[Info] = Info

    def __init__(
        self,
        calls: Calls,
        path: tuple[str, ...],
        members: Mapping[str, Any],
        *,
        etag: str | None = None,
        is_partial: bool = False,
    ) -> None:
        self._calls = calls
        self._path = path
        self._info = members if isinstance(members, self._shape) else self._shape(members)
        self._is_partial = is_partial
        self.etag = etag
        self.name = path[-1]

    @property
    def info(self) -> Info:
        """The whole representation that the branch returned."""
        if self._is_partial:
            self.refresh()
        return self._info

    @property
    def path(self) -> str:
        """Its path in the HTTP API."""
        return path_of(*self._path)

    def member(self, name: str) -> Any:
        """Return a member of the representation, or None if the branch has no such member."""
        if name not in self._info and self._is_partial:
            self.refresh()
        return self._info.get(name)

    def refresh(self: M) -> M:
        """Read the object again, and return it."""
        self._take(self._calls.ask("GET", self.path))
        return self

    def delete(
        self, nowait: bool = False, *, force: bool = False, if_match: str | None = None
    ) -> None:
        """Delete the object; with ``force``, even if others depend on it or its branch is gone."""
        self._calls.ask(
            "DELETE",
            written_path(*self._path, nowait=nowait),
            query={"force": force or None},
            headers=conditions(if_match),
        )

    def write(self, changes: Mapping[str, Any], *, if_match: str | None = None) -> None:
        """Change parameters by the names of the HTTP API; None resets one."""
        self._take(self._calls.ask("PUT", self.path, members=changes, headers=conditions(if_match)))

    def update(self, *, if_match: str | None = None, **changes: Any) -> Self:
        """Change parameters by their names in the HTTP API; None resets one. Return the object."""
        self.write(changes, if_match=if_match)
        return self

    def _take(self, reply: Reply) -> None:
        self._info = self._shape(object_of(reply))
        self._is_partial = False
        self.etag = reply.headers.get("etag")

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, Model):
            return NotImplemented
        return self.kind == other.kind and self._path == other._path

    def __hash__(self) -> int:
        return hash((self.kind, self._path))

    def __repr__(self) -> str:
        return f"<{self.kind}: {self.name}>"

    def __str__(self) -> str:
        return self.name


class WorkerOptions(TypedDict, total=False):
    """The parameters of apps and instances that ``add`` takes by name only."""

    result_backend: str | None
    pool: str | None
    min_concurrency: int | None
    max_concurrency: int | None
    is_enabled: bool | None
    celery_app: str | None
    workdir: str | None
    python: str | None
    env: Mapping[str, str] | None
    labels: Mapping[str, str] | str | None
    stop_timeout: float | None
    show_arguments: bool | None
    restart_order: str | None
    max_memory: int | str | None
    preload: bool | None
    disabled_additions: Sequence[str] | str | None
    worker_command: str | None
    bundle: str | None
    masked_keys: str | None
    default_concurrency: int | None
    links: Mapping[str, str] | None
    hostname: str | None
    port: int | None
    userid: str | None
    password: str | None
    virtual_host: str | None
    vhost: str | None


class WorkerChanges(WorkerOptions, total=False):
    """All parameters of an app."""

    broker: str | Mapping[str, Any] | None
    arguments: str | None
    extra_config: str | None


class RunsWorkers(Model):
    """The base of apps and instances: the parameters of workers."""

    broker: Field[BrokerInfo | None] = Field("The broker: ``hostname``, ``port``, ``url``, ...")
    result_backend: Field[str | None] = Field("Where results go.")
    pool: Field[str | None] = Field("The pool of a worker.")
    min_concurrency: Field[int | None] = Field("The lower limit of the concurrency.")
    max_concurrency: Field[int | None] = Field("The upper limit of the concurrency.")
    is_enabled: Field[bool | None] = Field("Whether workers should run.")
    arguments: Field[str | None] = Field("Options of a worker.")
    extra_config: Field[str | None] = Field("Celery's settings for a worker.")
    celery_app: Field[str | None] = Field("The Celery application, as for ``celery -A``.")
    workdir: Field[str | None] = Field("The directory that a worker runs in.")
    python: Field[str | None] = Field("The interpreter that runs a worker.")
    env: Field[Mapping[str, str]] = Field("Environment variables of a worker.", mapping)
    labels: Field[Mapping[str, str]] = Field("The labels that a branch must have.", mapping)
    stop_timeout: Field[float | None] = Field(
        "Seconds that a stopping worker has to finish its tasks."
    )
    show_arguments: Field[bool | None] = Field("Whether arguments of tasks are shown.")
    masked_keys: Field[str | None] = Field("Further keys whose values are masked in arguments.")
    links: Field[Mapping[str, str]] = Field("The templates of the links of tasks.", mapping)
    restart_order: Field[str | None] = Field("``start-first`` or ``stop-first``, if it is set.")
    default_concurrency: Field[int | None] = Field("The size of a pool that nothing else sets.")
    max_memory: Field[int | None] = Field("The memory limit of a worker, in bytes.")
    preload: Field[bool | None] = Field("Whether workers are forked from a loaded application.")
    disabled_additions: Field[tuple[str, ...]] = Field("Additions that workers leave out.", names)
    worker_command: Field[str | None] = Field("The application's own command for a worker.")
    bundle: Field[str | None] = Field("The shipped code that a worker runs.")
    created_at: Field[datetime | None] = Field("When it was created.", moment)
    updated_at: Field[datetime | None] = Field("When it was changed.", moment)
    version: Field[int] = Field("How often it was changed.")


#: The header field that lets a branch check the application of a new app.
STRICT = {"Prefer": "handling=strict"}


def conditions(if_match: str | None = None, *, must_be_new: bool = False) -> dict[str, str]:
    """Return the header fields of a conditional write."""
    fields = {}
    if if_match is not None:
        fields["If-Match"] = if_match
    if must_be_new:
        fields["If-None-Match"] = "*"
    return fields


def name_of(wanted: str | Model) -> str:
    """Return the name of an object that is given by name or as a model."""
    return wanted.name if isinstance(wanted, Model) else wanted
