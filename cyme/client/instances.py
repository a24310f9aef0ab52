"""Instances: Celery workers under management."""

from __future__ import annotations

import time
from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime
from typing import Any, Self, TypedDict, Unpack

from cyme.client.errors import Timeout
from cyme.client.events import Event
from cyme.client.info import Info
from cyme.client.logs import LogStream
from cyme.client.messages import Deadline, as_text, path_of, written_path
from cyme.client.models import (
    Field,
    RunsWorkers,
    WorkerChanges,
    WorkerOptions,
    mapping,
    moment,
    name_of,
    names,
)
from cyme.client.queues import Consumers, Queue
from cyme.client.replies.cluster import EventInfo
from cyme.client.replies.workers import (
    ConcurrencyInfo,
    EarlierWorkerInfo,
    InstanceInfo,
    MarkInfo,
    OkInfo,
)
from cyme.client.sections import Section, new_idempotency_key

#: The polling interval of ``Instance.wait``, in seconds.
INSTANCE_POLL_S = 0.25

#: The default timeout for a worker to start, in seconds.
START_TIMEOUT_S = 60.0

#: Segments of the path of an instance whose app is not known.
_PATH_OF_ALL = 2

#: A branch allows two minutes for a move, because a worker must start on another branch.
MOVE_TIMEOUT_S = 135.0


class Placement(TypedDict, total=False):
    branch: str | None
    pinned: bool | None
    until: float | str | datetime | None


class InstanceOptions(WorkerOptions, Placement, total=False):
    """The parameters of an instance that ``add`` takes by name only."""

    extra_config: str | None
    unset_env: Sequence[str] | None


class InstanceChanges(WorkerChanges, Placement, total=False):
    """All parameters of an instance."""

    queues: Sequence[str] | None
    unset_env: Sequence[str] | None


class Instance(RunsWorkers):
    """An instance: the parameters and the state of one worker.

    A parameter that the instance inherits from its app or from the defaults shows the inherited
    value.
    """

    kind = "Instance"
    _shape = InstanceInfo
    info: InstanceInfo

    min_concurrency: Field[int]
    max_concurrency: Field[int]
    is_enabled: Field[bool] = Field("Whether its worker should run.", bool)
    own_env: Field[Mapping[str, str]] = Field("The variables that it adds to its app's.", mapping)
    unset_env: Field[tuple[str, ...]] = Field("The variables of its app that it lacks.", names)
    branch: Field[str] = Field("The branch that owns it.")
    state: Field[str] = Field("``running``, ``stopped``, ``starting``, ...")
    reason: Field[str] = Field("Why it is in that state.")
    change: Field[str] = Field(
        "Whether a change still has to restart its worker: ``none``, ``queued``, ``delayed`` or "
        "``blocked``."
    )
    since: Field[datetime | None] = Field("When it entered that state.", moment)
    pids: Field[tuple[int, ...]] = Field("Its processes, the main one first.", tuple)
    restarts: Field[int] = Field("How often its worker was restarted.")
    crashes: Field[int | None] = Field("How often its worker ended unasked, or hung.")
    pinned: Field[bool] = Field("Whether it stays on its branch.", bool)
    scaling: Field[MarkInfo | None] = Field(
        "``is_added``, ``until``, ...; None if it is not scaled."
    )
    as_of: Field[datetime | None] = Field("When that state was observed.", moment)

    @property
    def queue_names(self) -> tuple[str, ...]:
        """The names of the queues that it consumes from."""
        return names(self.member("queues"))

    @property
    def queues(self) -> list[Queue]:
        """The declarations of the instance's queues, read on access."""
        return self.consumers.all()

    @property
    def consumers(self) -> Consumers:
        """The queues that the instance consumes from; supports ``add`` and ``delete``."""
        return Consumers(self._calls, self.app, self.name)

    @property
    def app(self) -> str:
        """The name of its app."""
        return self._path[0] if len(self._path) > _PATH_OF_ALL else str(self.member("app"))

    # --- reading --------------------------------------------------------------------------------

    def stats(self) -> Info:
        """Return the worker's statistics, as from ``celery inspect stats``."""
        return self._calls.info("GET", self._verb("stats"))

    def events(self) -> list[Event]:
        """Return the events of the instance, the oldest first."""
        return [Event.of(each) for each in self.event_infos()]

    def event_infos(self) -> list[EventInfo]:
        """Return the same events as ``events``, as the branch sends them."""
        return self._calls.read_all(EventInfo, "GET", self._verb("events"))

    def log(
        self,
        lines: int = 100,
        *,
        since: float | datetime | str | None = None,
        text: str | None = None,
        level: str | None = None,
    ) -> str:
        """Return the end of its worker's log, up to 10,000 lines.

        With ``text`` or ``level``, the branch searches the whole period, and returns the last
        ``lines`` that it finds.

        Args:
            lines: How many of the last lines to return.
            since: A moment, or a number of seconds ago.
            text: Only lines with this text in any case, or with this ``/pattern/``.
            level: Only records of this level and higher ones, such as ``ERROR``.
        """
        query = {"lines": lines, "since": since, "q": text, "level": level}
        return self._calls.ask("GET", self._verb("log"), query=query).body.decode(errors="replace")

    def follow_log(
        self,
        lines: int = 10,
        *,
        since: float | datetime | str | None = None,
        text: str | None = None,
        level: str | None = None,
    ) -> LogStream:
        """Return the lines of its worker's log as they are written; close it when done."""
        query = {"lines": lines, "since": since, "follow": 1, "q": text, "level": level}
        headers = {"Accept": "text/plain"}
        return LogStream(self._calls.open(self._verb("log"), query=query, headers=headers))

    # --- actions --------------------------------------------------------------------------------

    def update(self, *, if_match: str | None = None, **changes: Unpack[InstanceChanges]) -> Self:  # type: ignore[override]
        """Change parameters, and return the instance. None resets a parameter."""
        return super().update(if_match=if_match, **changes)

    def start(self) -> Instance:
        """Start the worker, and return the instance."""
        return self.update(is_enabled=True)

    def stop(self, until: float | str | datetime | None = None) -> Instance:
        """Stop the worker, and return the instance. It starts again at ``until``, if given."""
        if until is None:
            return self.update(is_enabled=False)
        self._calls.ask("POST", self._verb("stop"), query={"until": until})
        return self.refresh()

    def restart(self, stop_timeout: float | None = None) -> None:
        """Restart the worker, even if the instance was disabled after too many failures.

        Its tasks have ``stop_timeout`` seconds to finish. None uses the configured limit; by
        default there is no limit.
        """
        self._calls.ask("POST", self._verb("restart"), query={"stop_timeout": stop_timeout})

    def earlier_workers(self) -> list[EarlierWorkerInfo]:
        """Return its workers that still finish their tasks after a restart or a move."""
        return self._calls.read_all(
            EarlierWorkerInfo, "GET", "/cluster/earlier-workers/", query={"instance": self.name}
        )

    def end_earlier_workers(self, pid: int | None = None) -> list[EarlierWorkerInfo]:
        """End its earlier workers, or the one with ``pid``, and drop their tasks. Return them."""
        path = path_of("cluster", "earlier-workers", self.name)
        return self._calls.read_all(EarlierWorkerInfo, "DELETE", path, query={"pid": pid})

    def move(self, branch: str | None = None, nowait: bool = False) -> Instance:
        """Move the instance to another branch, as in a restart, and return it.

        Without ``branch`` it goes to any branch where it fits, or raises ``Conflict``. A move that
        takes longer than a minute raises ``Timeout`` and continues in the cluster.
        """
        reply = self._calls.ask(
            "POST",
            self._verb("move", nowait),
            query={"branch": branch},
            timeout_s=max(MOVE_TIMEOUT_S, self._calls.timeout_s),
        )
        if not nowait:
            self._take(reply)
        return self

    def autoscale(
        self,
        max: int | None = None,  # noqa: A002 - the public name
        min: int | None = None,  # noqa: A002 - as above
        nowait: bool = False,
    ) -> ConcurrencyInfo:
        """Return the limits of its concurrency, ``max`` and ``min``, after setting those given."""
        if max is None and min is None:
            return self._calls.read(ConcurrencyInfo, "GET", self._verb("autoscale"))
        limits = {name: value for name, value in (("max", max), ("min", min)) if value is not None}
        new_limits = self._calls.read(
            ConcurrencyInfo, "PUT", self._verb("autoscale", nowait), members=limits
        )
        return ConcurrencyInfo(limits) if nowait else new_limits

    def scale(self, max: int, min: int | None = None) -> ConcurrencyInfo:  # noqa: A002 - as autoscale has it
        """Set the limits of its concurrency, both to ``max`` if ``min`` is None."""
        return self.autoscale(max=max, min=max if min is None else min)

    def wait(
        self, states: str | Iterable[str] = "running", *, timeout_s: float = START_TIMEOUT_S
    ) -> Instance:
        """Wait until it is in one of the states, and return it, or raise ``Timeout``."""
        awaited_states = {states} if isinstance(states, str) else set(states)
        deadline = Deadline(timeout_s)
        while True:
            usual_s = self._calls.timeout_s
            left_s = max(INSTANCE_POLL_S, deadline.at_most_s(usual_s))
            # Without an explicit timeout, the client asks another branch if this one is silent.
            limit_s = left_s if left_s < usual_s else None
            self._take(self._calls.ask("GET", self.path, timeout_s=limit_s))
            if self.state in awaited_states:
                return self
            if deadline.left_s() == 0:
                listed = " or ".join(sorted(awaited_states))
                raise Timeout(
                    f"The instance {self.name!r} is not {listed} after {timeout_s:g} s: it is "
                    f"{self.state} ({self.reason})."
                )
            time.sleep(deadline.at_most_s(INSTANCE_POLL_S))

    def _verb(self, verb: str, nowait: bool = False) -> str:
        return written_path(self.app, "instances", self.name, nowait=nowait) + f"{verb}/"


class Instances(Section[Instance]):
    """The instances of an app, or of all apps."""

    model = Instance

    def add(
        self,
        name: str | None = None,
        broker: str | Mapping[str, Any] | None = None,
        arguments: str | None = None,
        config: str | None = None,
        nowait: bool = False,
        *,
        queues: str | Queue | Iterable[str | Queue] | None = None,
        wait_s: float | None = None,
        must_be_new: bool = False,
        if_match: str | None = None,
        idempotency_key: str | None = None,
        timeout_s: float | None = None,
        **options: Unpack[InstanceOptions],
    ) -> Instance:
        """Create an instance, or change one, and return it; without a name it gets a UUID.

        Args:
            broker: The URL of its broker, or the parts of one; its app's if None.
            arguments: Options of its worker.
            config: Celery's settings for its worker, ``key=value``; also ``extra_config``.
            queues: The queue or queues to consume from, by name or model.
            wait_s: Return once its worker runs, or after this many whole seconds.
            idempotency_key: Lets a retry find the unnamed instance that the first attempt
                created. A key is generated if None.
            options: Its other parameters, by their names in the HTTP API.
        """
        named = [queues] if isinstance(queues, str | Queue) else queues
        members = {
            "broker": broker,
            "arguments": arguments,
            "extra_config": options.pop("extra_config", config),
            "queues": None if named is None else [name_of(queue) for queue in named if queue != ""],
            **options,
        }
        headers = {}
        is_idempotent = None
        if not name:
            headers["Idempotency-Key"] = idempotency_key or new_idempotency_key()
            is_idempotent = True
        if wait_s is not None:
            headers["Prefer"] = f"wait={as_text(int(wait_s))}"
            timeout_s = max(timeout_s or 0.0, wait_s + self._calls.timeout_s)
        return self._put(
            name,
            members,
            nowait=nowait,
            must_be_new=must_be_new,
            if_match=if_match,
            headers=headers,
            timeout_s=timeout_s,
            is_idempotent=is_idempotent,
        )

    # --- actions that return the answer of the branch -------------------------------------------

    def stop(
        self,
        name: str,
        *,
        stop_timeout: float | None = None,
        until: float | str | datetime | None = None,
    ) -> OkInfo:
        """Stop the worker of an instance; the answer has the ``tasks`` that it still finishes.

        Through ``client.instances``, it also reaches a deleted instance's worker.

        Args:
            stop_timeout: The seconds that its tasks have to finish; None uses the configured limit.
            until: When it starts again: a moment, or a duration from now.
        """
        query = {"stop_timeout": stop_timeout, "until": until}
        return self._calls.read(OkInfo, "POST", path_of(*self._path, name, "stop"), query=query)

    def restart(self, name: str, *, stop_timeout: float | None = None) -> OkInfo:
        """Restart the worker of an app's instance; the answer may have ``tasks`` and a ``note``."""
        query = {"stop_timeout": stop_timeout}
        return self._calls.read(OkInfo, "POST", path_of(*self._path, name, "restart"), query=query)

    def move(
        self,
        name: str,
        branch: str | None = None,
        *,
        nowait: bool = False,
        timeout_s: float = MOVE_TIMEOUT_S,
    ) -> InstanceInfo:
        """Move an app's instance as ``Instance.move`` does; the answer has its new ``branch``."""
        path = written_path(*self._path, name, nowait=nowait) + "move/"
        return self._calls.read(
            InstanceInfo, "POST", path, query={"branch": branch}, timeout_s=timeout_s
        )

    def autoscale(
        self, name: str, limits: Mapping[str, int], *, nowait: bool = False
    ) -> ConcurrencyInfo:
        """Set ``max``, ``min`` or both for an app's instance. Without ``nowait``, return both."""
        path = written_path(*self._path, name, nowait=nowait) + "autoscale/"
        return self._calls.read(ConcurrencyInfo, "PUT", path, members=limits)
