"""A cluster, through one of its branches."""

from __future__ import annotations

import os
from collections.abc import Iterable, Mapping
from datetime import datetime
from typing import TYPE_CHECKING, Any, Self, Unpack

from cyme.client.addresses import DEFAULT_URL, address_of
from cyme.client.alerts import AlertTargets
from cyme.client.apps import Apps
from cyme.client.arguments import EventFilters, StreamFilters, TaskFilters
from cyme.client.branches import Branch, Move, Tokens, moves
from cyme.client.calls import RETRIES, TIMEOUT_S, Calls, list_of, object_of
from cyme.client.events import Event, Row
from cyme.client.info import Info
from cyme.client.instances import Instances
from cyme.client.messages import Reply, Transport, path_of
from cyme.client.queues import Queue, Queues
from cyme.client.schedules import Schedule
from cyme.client.streams import HEARTBEAT_S, RECONNECTS_MAX, EventStream

if TYPE_CHECKING:
    from pathlib import Path

#: A cancel reads queues and waits for tasks to end, which may take this long, in seconds.
CANCEL_S = 100.0


class Client(Apps):
    """A cluster, through one of its branches; any of them answers for all.

    It is the section of the apps as well, whose ``all`` returns names.

    Safe to use from several threads, and from greenlets under gevent.

    Args:
        token: What the branch asks for, or one for each URL; None where it asks for none.
        urls: Further branches, or one, asked in turn where one cannot be reached.
        ca: A file with the certificates to trust instead of the system's.
        retries: How often a call is tried again that may be.
        transport: Carries the requests in place of HTTP; the URLs, tokens and ``ca`` are of no
            use then.
    """

    def __init__(
        self,
        url: str = DEFAULT_URL,
        *,
        token: str | Mapping[str, str] | None = None,
        urls: str | Iterable[str] = (),
        ca: str | Path | None = None,
        timeout_s: float = TIMEOUT_S,
        retries: int = RETRIES,
        transport: Transport | None = None,
    ) -> None:
        if transport is None:
            others = [urls] if isinstance(urls, str) else urls
            transport = _connections([url, *others], token, ca)
        super().__init__(Calls(transport, timeout_s=timeout_s, retries=retries), ())

    @classmethod
    def from_environment(cls, environment: Mapping[str, str] | None = None, **options: Any) -> Self:
        """Make a client of ``CYME_URL`` (several are separated by commas) and ``CYME_TOKEN``.

        They are looked up in the process's own environment if None is given.
        """
        given = os.environ if environment is None else environment
        first, *others = [
            each.strip() for each in given.get("CYME_URL", "").split(",") if each.strip()
        ] or [DEFAULT_URL]
        return cls(first, urls=others, token=given.get("CYME_TOKEN") or None, **options)

    @property
    def url(self) -> str:
        """The branch that the next request goes to."""
        return self._calls.transport.url

    @property
    def calls(self) -> Calls:
        """What asks the cluster, for requests that have no method here."""
        return self._calls

    # --- apps -----------------------------------------------------------------------------------

    @property
    def apps(self) -> Apps:
        return Apps(self._calls, ())

    def all(self) -> list[str]:  # type: ignore[override] # what users know it by
        """Return the names of the apps."""
        return self.all_names()

    # --- what is in all apps --------------------------------------------------------------------

    @property
    def instances(self) -> Instances:
        """The instances of all apps."""
        return Instances(self._calls, ("instances",))

    def all_queues(self) -> list[Queue]:
        """Return the queues of all apps."""
        return Queues(self._calls, ("queues",)).all()

    def all_schedules(self, *, runs: bool = True) -> list[Schedule]:
        """Return the schedules of all apps.

        Without ``runs`` they come without their next and last run, which takes long for thousands.
        """
        found = self._calls.infos("GET", "/cluster/schedules/", query={"runs": runs})
        return [Schedule(self._calls, (each.app, "schedules", each.name), each) for each in found]

    # --- branches -------------------------------------------------------------------------------

    @property
    def branches(self) -> list[str]:
        """The ids of the branches."""
        return list_of(self._calls.ask("GET", "/branches/"))

    def branch(self, id: str) -> Branch:  # noqa: A002 - what it is called
        """Return a branch."""
        return Branch(self._calls, ("branches", id), {}, is_partial=True).refresh()

    def branch_info(self, id: str) -> Info:  # noqa: A002 - what it is called
        """Return one branch's details."""
        return self.branch(id).info

    def all_branches(self) -> list[Branch]:
        """Return all branches, read in one request."""
        found = self._calls.infos("GET", "/branches/", query={"details": 1})
        return [Branch(self._calls, ("branches", each.id), each) for each in found]

    def tokens(self, branch: str | None = None) -> Tokens:
        """Return the tokens that a branch knows; of the one that is asked if None."""
        return Tokens(self._calls, branch or str(self.cluster().branch))

    # --- the cluster ----------------------------------------------------------------------------

    def cluster(self) -> Info:
        """Return the cluster as the branch that is asked sees it."""
        return self._calls.info("GET", "/cluster/")

    @property
    def alert_targets(self) -> AlertTargets:
        """The chats and other URLs that alerts are sent to."""
        return AlertTargets(self._calls)

    def rebalance(self, *, dry_run: bool = False) -> list[Move]:
        """Have instances move until all branches are about equally full; return which do."""
        return moves(self._calls, "POST", "/cluster/rebalance/", dry_run=dry_run)

    def period(self, since: float | datetime, until: float | datetime | None = None) -> Info:
        """Return the figures of tasks and queues in a period; a number is seconds ago."""
        return self._calls.info("GET", "/cluster/period/", query={"since": since, "until": until})

    def vitals(self) -> Info:
        """Return how instances, queues, tasks and branches do, and what should alarm."""
        return self._calls.info("GET", "/cluster/vitals/")

    def tasks(
        self,
        *,
        app: str | None = None,
        queue: str | None = None,
        state: str | None = None,
        q: str | None = None,
        limit: int = 50,
        name: str | None = None,
        worker: str | None = None,
        release: str | None = None,
        since: float | datetime | None = None,
        until: float | datetime | None = None,
        group: str | None = None,
        failure: str | None = None,
    ) -> list[Info]:
        """Return tasks that are known by their events, newest first.

        They are as each filter says. ``q`` is contained in their name or id, ``worker`` a node
        name, ``release`` that of the code of their worker. ``since`` and ``until`` are about the
        last that was heard of them; a number is seconds ago.
        """
        filters = {each: value for each, value in locals().items() if each != "self"}
        return self._calls.infos("GET", "/cluster/tasks/", query=filters)

    def task(self, uuid: str) -> Info:
        """Return all that is known of a task by its events."""
        return self._calls.info("GET", path_of("cluster", "tasks", uuid))

    def failures(self, **filters: Unpack[TaskFilters]) -> Info:
        """Return the failed tasks as ``groups``, by exception and place in the code.

        The filters are those of ``tasks``. A group's ``id`` is the ``failure`` by which ``tasks``
        lists its tasks and ``retry_tasks`` runs them again.
        """
        return self._calls.info("GET", "/cluster/failures/", query=filters)

    def retry(self, uuid: str) -> list[Info]:
        """Run a failed task again, or those of a group; the result is as of ``retry_tasks``.

        Raises ``Conflict`` if the message of the task was not kept.
        """
        path = path_of("cluster", "tasks", uuid, "retry")
        reply = object_of(self._calls.ask("POST", path, is_idempotent=False))
        return [Info(each) for each in reply.get("retries", ())]

    def retry_tasks(
        self, *, rate: float | None = None, dry_run: bool = False, **filters: Unpack[TaskFilters]
    ) -> list[Info]:
        """Run failed tasks again, or count them; return how it goes for each broker.

        The filters are those of ``tasks``, ``rate`` is how many a second. It goes on in the
        cluster; ``task_retries`` tells how far it is.
        """
        query = {"rate": rate, "dry_run": dry_run, **filters}
        return self._calls.infos("POST", "/cluster/tasks/retry/", query=query, is_idempotent=False)

    def task_retries(self) -> list[Info]:
        """Return how it goes to run failed tasks again, the latest first."""
        return self._calls.infos("GET", "/cluster/tasks/retry/")

    def stop_task_retries(self) -> list[Info]:
        """Stop running failed tasks again; those that were not sent yet stay as they are."""
        return self._calls.infos("DELETE", "/cluster/tasks/retry/")

    def cancel(self, uuid: str, *, terminate: bool = False) -> Info:
        """Cancel a task or a group, and return the result as ``cancel_matching`` does.

        With ``terminate`` a task that runs is ended.
        """
        path, query = path_of("cluster", "tasks", uuid, "cancel"), {"terminate": terminate}
        timeout_s = max(CANCEL_S, self._calls.timeout_s)
        return self._calls.info("POST", path, query=query, is_idempotent=True, timeout_s=timeout_s)

    def cancel_matching(
        self, *, terminate: bool = False, dry_run: bool = False, **filters: Unpack[TaskFilters]
    ) -> Info:
        """Cancel the tasks that match the filters of ``tasks`` and are not over, or count them.

        The result has the ``count`` of cancelled tasks and of those that are ``running`` on. If it
        is not ``is_complete``, its ``warnings`` say which tasks may run all the same.
        """
        query = {"terminate": terminate, "dry_run": dry_run, **filters}
        timeout_s = max(CANCEL_S, self._calls.timeout_s)
        return self._calls.info("POST", "/cluster/tasks/cancel/", query=query, timeout_s=timeout_s)

    def cancel_tasks(
        self, *, terminate: bool = False, dry_run: bool = False, **filters: Unpack[TaskFilters]
    ) -> int:
        """Do the same as ``cancel_matching``, and return only the count."""
        return int(self.cancel_matching(terminate=terminate, dry_run=dry_run, **filters)["count"])

    def why(self, subject: str | None = None, *, app: str | None = None) -> Info:
        """Return why a queue, a task, an instance or an app is stuck; None is for everything.

        The first of its ``findings`` is the cause; there are none where nothing is ``stuck``.
        """
        return self._calls.info("GET", "/cluster/why/", query={"subject": subject, "app": app})

    def running_tasks(self, *, app: str | None = None, instance: str | None = None) -> list[Info]:
        """Return what each worker runs at this moment, and holds beside that."""
        query = {"app": app, "instance": instance}
        return self._calls.infos("GET", "/cluster/tasks/running/", query=query)

    def unmanaged_workers(self) -> list[Info]:
        """Return the workers on the cluster's brokers that no branch has started."""
        return self._calls.infos("GET", "/cluster/unmanaged-workers/")

    def stack(self, uuid: str) -> Info:
        """Return where in its code a running task is."""
        return self._calls.info("GET", path_of("cluster", "tasks", uuid, "stack"))

    # --- events ---------------------------------------------------------------------------------

    def stream(
        self,
        *,
        after: str | None = None,
        timeout_s: float | None = None,
        heartbeat_s: float = HEARTBEAT_S,
        reconnects: int = RECONNECTS_MAX,
        **filters: Unpack[StreamFilters],
    ) -> EventStream[Event]:
        """Return events as they happen, across breaks of connections and ends of branches.

        Args:
            after: The id of the event to go on after.
            heartbeat_s: After so much silence the connection is given up, in seconds.
            reconnects: So many attempts in a row may fail.
            filters: ``app``, ``instance``, ``branch``, ``kind`` (each one or several; a kind may
                end with ``.*``), ``since`` (a moment, or seconds ago), ``limit`` (so many of the
                past first), ``tasks`` (Celery's task events too).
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
        heartbeat_s: float = HEARTBEAT_S,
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
        """Return what happened lately, the oldest first; see ``stream`` for the filters."""
        query = {"since": since, "limit": limit, "follow": False, **filters}
        return [Event.of(each) for each in self._calls.infos("GET", "/events/", query=query)]

    # --- the branch that is asked ---------------------------------------------------------------

    def ping(self) -> bool:
        """Tell whether the branch answers."""
        return bool(self._calls.info("GET", "/ping/").get("ok") == "pong")

    def metrics(self) -> str:
        """Return what Prometheus reads of the branch."""
        headers = {"Accept": "text/plain"}
        return self._calls.ask("GET", "/metrics", headers=headers).body.decode()

    def openapi(self) -> Info:
        """Return the description of the HTTP API."""
        return self._calls.info("GET", "/openapi.json")

    def ask(self, method: str, path: str, **options: Any) -> Reply:
        """Ask for what no method here asks; see ``cyme.client.calls.Calls.ask``."""
        return self._calls.ask(method, path, **options)

    def close(self) -> None:
        """Close the connections that are kept; the client can be used again."""
        self._calls.transport.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __repr__(self) -> str:
        return f"<Client: {self.url}>"


def _connections(
    urls: Iterable[str], token: str | Mapping[str, str] | None, ca: str | Path | None
) -> Transport:
    from cyme.client.connections import Connections  # noqa: PLC0415 - a client may do without HTTP

    addresses = list(dict.fromkeys(address_of(url) for url in urls))
    if isinstance(token, str):
        token = {each.url: token for each in addresses}
    tokens = {address_of(url).url: each for url, each in (token or {}).items()}
    # A token that was read from a file ends with a line end.
    tokens = {url: each.strip() for url, each in tokens.items()}
    for each in tokens.values():
        if not each.isascii() or not each.isprintable():
            raise ValueError("The token has characters that no token has.")
    return Connections(addresses, tokens, ca=ca)
