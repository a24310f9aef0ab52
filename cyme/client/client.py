"""A cluster, through one of its branches."""

from __future__ import annotations

import math
import os
from collections.abc import Callable, Iterable, Mapping
from datetime import datetime
from typing import TYPE_CHECKING, Any, Self, Unpack

from cyme.client.addresses import DEFAULT_URL, address_of
from cyme.client.adoptions import Adoptions
from cyme.client.alerts import AlertTargets
from cyme.client.apps import Apps
from cyme.client.arguments import EventFilters, StreamFilters
from cyme.client.branches import Branch, ClusterTokens, Move, Tokens, moves
from cyme.client.calls import (
    DEFAULT_REQUEST_TIMEOUT_S,
    LOAD_TIMEOUT_S,
    RETRIES,
    Calls,
    list_of,
)
from cyme.client.errors import InvalidRequest
from cyme.client.events import Event, Row
from cyme.client.history import HistoryMethods
from cyme.client.info import Info
from cyme.client.instances import Instances
from cyme.client.limits import Limit
from cyme.client.logins import Login, read_login
from cyme.client.membership import Membership
from cyme.client.messages import Reply, Transport, path_of
from cyme.client.mutes import Mutes
from cyme.client.performance import Performance
from cyme.client.queues import Queue, Queues
from cyme.client.releases import Release
from cyme.client.replies.apps import LimitInfo, ScalingInfo, ScheduleInfo
from cyme.client.replies.cluster import BranchInfo, ClusterInfo, EventInfo
from cyme.client.replies.health import ClusterVitalsInfo, DiagnosisInfo, ReviewInfo
from cyme.client.replies.releases import ReleaseInfo
from cyme.client.replies.workers import (
    ControlInfo,
    EarlierWorkerInfo,
    RunningWorkerInfo,
    UnmanagedWorkerInfo,
    WorkerGroupInfo,
)
from cyme.client.streams import RECONNECTS_MAX, STREAM_SILENCE_TIMEOUT_S, EventStream
from cyme.client.task_methods import TaskMethods

if TYPE_CHECKING:
    from pathlib import Path

    from cyme.client.schedules import Schedule


class Client(Apps, TaskMethods, HistoryMethods):
    """A client for a cluster. Any branch answers for the whole cluster.

    The client is also the collection of apps; its ``all`` returns their names.

    Safe to use from several threads, and from greenlets under gevent.

    Args:
        token: The API token, or one for each URL; None if the branch requires none.
        urls: One or more other branches, tried in turn if a branch cannot be reached.
        ca: A file with the certificates to trust instead of the system's.
        server_name: The name that certificates must have; by default the host of each URL.
        retries: How many times to retry a call that is safe to repeat.
        transport: Carries the requests in place of HTTP; the URLs, tokens and ``ca`` are then
            ignored.
        load_timeout_s: For this long, a call begins anew if its application is still loading.
        on_loading: Called once when a call waits for that.
        retry_after_s_max: If a branch asks for a longer wait than this, the call raises its error.
        on_partial: Called with the branches that an answer lacks, because they were too slow.
    """

    def __init__(
        self,
        url: str = DEFAULT_URL,
        *,
        token: str | Mapping[str, str] | None = None,
        urls: str | Iterable[str] = (),
        ca: str | Path | None = None,
        server_name: str | None = None,
        timeout_s: float = DEFAULT_REQUEST_TIMEOUT_S,
        retries: int = RETRIES,
        transport: Transport | None = None,
        load_timeout_s: float = LOAD_TIMEOUT_S,
        on_loading: Callable[[], None] = lambda: None,
        retry_after_s_max: float = math.inf,
        on_partial: Callable[[list[str]], None] | None = None,
    ) -> None:
        if transport is None:
            others = [urls] if isinstance(urls, str) else urls
            transport = _connections([url, *others], token, ca, server_name)
        calls = Calls(
            transport,
            timeout_s=timeout_s,
            retries=retries,
            load_timeout_s=load_timeout_s,
            on_loading=on_loading,
            retry_after_s_max=retry_after_s_max,
            on_partial=on_partial,
        )
        super().__init__(calls, ())

    @classmethod
    def from_environment(cls, environment: Mapping[str, str] | None = None, **options: Any) -> Self:
        """Create a client from the variables that the ``cyme`` command reads, such as ``CYME_URL``.

        With None, the variables are those of this process. ``options`` take precedence. The current
        context does not count, so a later ``cyme login`` never leads a program to another cluster.
        """
        variables = os.environ if environment is None else environment
        return cls._of_login(read_login(variables, use_current=False), options)

    @classmethod
    def from_login(cls, context: str | None = None, **options: Any) -> Self:
        """Create a client as the command does: by ``context``, the variables, or ``cyme login``."""
        return cls._of_login(read_login(os.environ, context=context), options)

    @classmethod
    def _of_login(cls, login: Login, options: dict[str, Any]) -> Self:
        if login.token and not login.urls and "token" not in options:
            raise InvalidRequest(
                "CYME_TOKEN is set, but no branch is named, and any program could listen on port "
                f"8000. To send the token there, set CYME_URL={DEFAULT_URL}."
            )
        first, *others = login.urls or [DEFAULT_URL]
        found = {"token": login.token, "ca": login.ca, "server_name": login.server_name}
        options = found | options
        return cls(first, urls=others, **options)

    @property
    def url(self) -> str:
        """The branch that the next request goes to."""
        return self._calls.transport.url

    @property
    def calls(self) -> Calls:
        """The low-level interface, for requests that have no method here."""
        return self._calls

    # --- apps -----------------------------------------------------------------------------------

    @property
    def apps(self) -> Apps:
        return Apps(self._calls, ())

    def all(self) -> list[str]:  # type: ignore[override] # the established public API
        """Return the names of the apps."""
        return self.all_names()

    # --- objects of all apps --------------------------------------------------------------------

    @property
    def instances(self) -> Instances:
        """The instances of all apps."""
        return Instances(self._calls, ("instances",))

    def all_queues(self) -> list[Queue]:
        """Return the queues of all apps."""
        return Queues(self._calls, ("queues",)).all()

    def all_schedules(self, *, runs: bool = True) -> list[Schedule]:
        """Return the schedules of all apps.

        Without ``runs``, their next and last runs are left out, which is faster for thousands.
        """
        from cyme.client.schedules import Schedule  # noqa: PLC0415 - slow to import

        query = {} if runs else {"runs": False}
        rows = self._calls.read_all(ScheduleInfo, "GET", "/cluster/schedules/", query=query)
        return [Schedule(self._calls, (each.app, "schedules", each.name), each) for each in rows]

    def all_limits(self, *, usage: bool = True, wait_s: float | None = None) -> list[Limit]:
        """Return the limits of all apps; without ``usage`` no broker is asked for their figures.

        The branch waits ``wait_s`` for the brokers.
        """
        query = {"usage": None if usage else False, "timeout": wait_s}
        rows = self._calls.read_all(LimitInfo, "GET", "/cluster/limits/", query=query)
        return [Limit(self._calls, (each.app, "limits", each.name), each) for each in rows]

    def all_releases(self) -> list[Release]:
        """Return the releases of all apps."""
        rows = self._calls.read_all(ReleaseInfo, "GET", "/cluster/releases/")
        return [Release(self._calls, (row.app, "releases", str(row.number)), row) for row in rows]

    def scaling_policies(self, *, app: str | None = None) -> list[ScalingInfo]:
        """Return the scaling policies of the apps, or that of one app."""
        return self._calls.read_all(ScalingInfo, "GET", "/cluster/scaling/", query={"app": app})

    def group_scaling_policies(self, *, app: str | None = None) -> list[ScalingInfo]:
        """Return the scaling policies of the groups of all apps, or of one app."""
        return self._calls.read_all(
            ScalingInfo, "GET", "/cluster/scaling/queues/", query={"app": app}
        )

    def consumed_queues(self) -> Info:
        """Return each instance's queues by its name; its application's if it names none."""
        return self._calls.info("GET", "/cluster/consumers/")

    def earlier_workers(self, *, app: str | None = None) -> list[EarlierWorkerInfo]:
        """Return the workers that still finish their tasks after a restart or a move."""
        return self._calls.read_all(
            EarlierWorkerInfo, "GET", "/cluster/earlier-workers/", query={"app": app}
        )

    # --- branches -------------------------------------------------------------------------------

    @property
    def branches(self) -> list[str]:
        """The ids of the branches."""
        return list_of(self._calls.ask("GET", "/branches/"))

    def branch(self, id: str) -> Branch:  # noqa: A002 - the public name
        """Return a branch."""
        return self.branch_of(id).refresh()

    def branch_of(self, id: str) -> Branch:  # noqa: A002 - as above
        """Return a branch without checking that it exists; it is read when needed."""
        return Branch(self._calls, ("branches", id), {}, is_partial=True)

    def branch_urls(self) -> list[str]:
        """Return the URLs at which the cluster's branches serve the API."""
        return list(self._calls.info("GET", "/cluster/urls/")["urls"])

    def branch_info(self, id: str) -> BranchInfo:  # noqa: A002 - the public name
        """Return one branch's details."""
        return self.branch(id).info

    def all_branches(self) -> list[Branch]:
        """Return all branches, read in one request."""
        rows = self._calls.read_all(BranchInfo, "GET", "/branches/", query={"details": 1})
        return [Branch(self._calls, ("branches", each.id), each) for each in rows]

    def tokens(self, branch: str | None = None) -> Tokens:
        """Return the tokens of a branch; with None, those of the answering branch."""
        return Tokens(self._calls, branch or str(self.cluster().branch))

    # --- the cluster ----------------------------------------------------------------------------

    def cluster(self) -> ClusterInfo:
        """Return the cluster as the answering branch sees it."""
        return self._calls.read(ClusterInfo, "GET", "/cluster/")

    def is_watch(self) -> bool:
        """Return whether the answering process is ``cyme watch``."""
        return bool(self._calls.info("GET", "/admin/session").get("watches"))

    @property
    def alert_targets(self) -> AlertTargets:
        """The chats and other URLs that alerts are sent to."""
        return AlertTargets(self._calls)

    @property
    def cluster_tokens(self) -> ClusterTokens:
        """The tokens that every branch accepts."""
        return ClusterTokens(self._calls)

    @property
    def membership(self) -> Membership:
        """The cluster's secret and its lasting address."""
        return Membership(self._calls)

    @property
    def mutes(self) -> Mutes:
        """The findings and alerts that an operator accepts for a time."""
        return Mutes(self._calls)

    @property
    def performance(self) -> Performance:
        """The time and the memory that the tasks of each name take."""
        return Performance(self._calls)

    def rebalance(self, *, dry_run: bool = False) -> list[Move]:
        """Move instances until all branches are about equally full; return the moves."""
        return moves(self._calls, "POST", "/cluster/rebalance/", dry_run=dry_run)

    def period(self, since: float | datetime, until: float | datetime | None = None) -> Info:
        """Return the figures of tasks and queues in a period; a number is seconds ago."""
        return self._calls.info("GET", "/cluster/period/", query={"since": since, "until": until})

    def vitals(self) -> ClusterVitalsInfo:
        """Return the health of instances, queues, tasks and branches, and any alarms."""
        return self._calls.read(ClusterVitalsInfo, "GET", "/cluster/vitals/")

    def why(self, subject: str | None = None, *, app: str | None = None) -> DiagnosisInfo:
        """Return why a queue, a task, an instance or an app is stuck; None checks everything.

        The first of the ``findings`` is the cause. There are no findings if nothing is ``stuck``.
        """
        return self._calls.read(
            DiagnosisInfo, "GET", "/cluster/why/", query={"subject": subject, "app": app}
        )

    def review(self, *, app: str | None = None) -> ReviewInfo:
        """Return the mistakes that the traffic of an app shows, or that of all apps."""
        return self._calls.read(ReviewInfo, "GET", "/cluster/review/", query={"app": app})

    @property
    def adoptions(self) -> Adoptions:
        """The replacement of workers that no branch has started."""
        return Adoptions(self._calls)

    def workers(self, *, app: str | None = None) -> list[RunningWorkerInfo]:
        """Return the workers of an app or of all apps, whoever has started them."""
        return self._calls.read_all(
            RunningWorkerInfo, "GET", "/cluster/workers/", query={"app": app}
        )

    def groups(self, *, app: str | None = None) -> list[WorkerGroupInfo]:
        """Return the groups of workers, also those that have no worker now."""
        return self._calls.read_all(WorkerGroupInfo, "GET", "/cluster/groups/", query={"app": app})

    def delete_group(self, app: str, name: str) -> None:
        """Forget a group that has no worker."""
        self._calls.ask("DELETE", path_of(app, "groups", name))

    def unmanaged_workers(self) -> list[UnmanagedWorkerInfo]:
        """Return the workers on the cluster's brokers that no branch has started."""
        return self._calls.read_all(UnmanagedWorkerInfo, "GET", "/cluster/unmanaged-workers/")

    def inspect(self, node: str) -> Info:
        """Return the details of a worker under ``cyme watch``."""
        return self._calls.info("GET", path_of("cluster", "unmanaged-workers", node))

    def control(self, node: str, command: str, **parameters: object) -> ControlInfo:
        """Send one of Celery's commands to a worker under ``cyme watch``."""
        path = path_of("cluster", "unmanaged-workers", node, "control")
        return self._calls.read(
            ControlInfo, "POST", path, members={"command": command, **parameters}
        )

    def control_with(self, node: str, parameters: Mapping[str, str]) -> ControlInfo:
        """Do the same as ``control``, with ``command`` and its parameters as a user's texts."""
        path = path_of("cluster", "unmanaged-workers", node, "control")
        return self._calls.read(ControlInfo, "POST", path, query=parameters)

    # --- events ---------------------------------------------------------------------------------

    def stream(
        self,
        *,
        after: str | None = None,
        timeout_s: float | None = None,
        heartbeat_s: float = STREAM_SILENCE_TIMEOUT_S,
        reconnects: int = RECONNECTS_MAX,
        **filters: Unpack[StreamFilters],
    ) -> EventStream[Event]:
        """Return events as they happen, even if connections break or branches stop.

        Args:
            after: The id of the event to resume after.
            heartbeat_s: Drop the connection after this many seconds of silence.
            reconnects: How many attempts to reconnect may fail in a row.
            filters: ``app``, ``instance``, ``branch``, ``kind`` (each one or several; a kind may
                end with ``.*``), ``since`` (a moment, or seconds ago), ``limit`` (this many past
                events first), ``tasks`` (Celery's task events too).
        """
        return EventStream(
            self._calls,
            filters,
            after=after,
            timeout_s=timeout_s,
            heartbeat_s=heartbeat_s,
            reconnects=reconnects,
        )

    def live(
        self,
        *,
        timeout_s: float | None = None,
        heartbeat_s: float = STREAM_SILENCE_TIMEOUT_S,
        reconnects: int = RECONNECTS_MAX,
        **filters: Unpack[StreamFilters],
    ) -> EventStream[Event | Row]:
        """Return events and the rows that changed, for a screen; see ``stream``."""
        return EventStream(
            self._calls,
            {"rows": True, **filters},
            timeout_s=timeout_s,
            heartbeat_s=heartbeat_s,
            reconnects=reconnects,
            with_rows=True,
        )

    def events(
        self,
        *,
        since: float | datetime | str | None = None,
        limit: int = 100,
        **filters: Unpack[EventFilters],
    ) -> list[Event]:
        """Return recent events, the oldest first; see ``stream`` for the filters."""
        return [Event.of(each) for each in self.event_infos(since=since, limit=limit, **filters)]

    def event_infos(self, **filters: Unpack[StreamFilters]) -> list[EventInfo]:
        """Return the same events as ``events``, as the branch sends them."""
        return self._calls.read_all(
            EventInfo, "GET", "/events/", query={**filters, "follow": False}
        )

    # --- the answering branch -------------------------------------------------------------------

    def ping(self) -> bool:
        """Return whether the branch answers."""
        return bool(self._calls.info("GET", "/ping/").get("ok") == "pong")

    def metrics(self) -> str:
        """Return the branch's Prometheus metrics."""
        headers = {"Accept": "text/plain"}
        return self._calls.ask("GET", "/metrics", headers=headers).body.decode()

    def openapi(self) -> Info:
        """Return the description of the HTTP API."""
        return self._calls.info("GET", "/openapi.json")

    def ask(self, method: str, path: str, **options: Any) -> Reply:
        """Make a request that has no method here; see ``cyme.client.calls.Calls.ask``."""
        return self._calls.ask(method, path, **options)

    def close(self) -> None:
        """Close the pooled connections. The client can be used again."""
        self._calls.transport.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __repr__(self) -> str:
        return f"<Client: {self.url}>"


def _connections(
    urls: Iterable[str],
    token: str | Mapping[str, str] | None,
    ca: str | Path | None,
    server_name: str | None,
) -> Transport:
    from cyme.client.connections import Connections  # noqa: PLC0415 - a client may do without HTTP

    addresses = list(dict.fromkeys(address_of(url) for url in urls))
    if isinstance(token, str):
        token = {each.url: token for each in addresses}
    tokens = {address_of(url).url: each for url, each in (token or {}).items()}
    # A token that was read from a file ends with a newline.
    tokens = {url: each.strip() for url, each in tokens.items()}
    for each in tokens.values():
        if not each.isascii() or not each.isprintable():
            raise ValueError("The token contains invalid characters.")
    return Connections(addresses, tokens, ca=ca, server_name=server_name)
