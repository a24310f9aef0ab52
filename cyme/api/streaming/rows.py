"""Sends changed rows of lists, and the cluster's vitals, to the clients that show the page.

Laws:

* Without a client, no rows are compared.
* A row is sent at most once a second, in its current state.
* A row is rebuilt only if its record or status has changed, so checking a thousand unchanged
  instances is cheap.
* A client receives every change from the moment that it subscribes.
* A client that declines the vitals gets a tick instead. A stream is not compressed, so the
  page fetches the vitals at each tick.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Iterator
from functools import partial

from gevent.lock import BoundedSemaphore

from cyme.api.branches import branch_reply
from cyme.api.http.stream_client import StreamClient
from cyme.api.queues import ListedQueueReply, queue_reply
from cyme.api.replies import reply
from cyme.api.service.service import Service
from cyme.api.streaming.frames import named_frame
from cyme.api.vitals import ClusterVitalsReply
from cyme.api.workers import app_reply, instance_reply
from cyme.base.greenlets.cooperation import cooperatively
from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.controller.results import FreshStatus
from cyme.models.access import Clearance
from cyme.models.branches import BranchInfo
from cyme.models.records import Instance, Queue
from cyme.values import replace

#: Interval between comparisons of the rows, in seconds.
ROWS_S = 1.0

#: Interval between frames with the vitals, in seconds.
VITALS_S = 5.0

_TICK = named_frame("tick", {})

#: A row's app (empty for a branch), its name, its inputs, and a function that builds it
#: for a clearance.
_Row = tuple[str, str, object, Callable[[Clearance], object]]
#: The secrets that a client sees, and its only app, if any.
_View = tuple[Clearance, str | None]


class RowCaster:
    """Sends changed rows to clients."""

    def __init__(self, service: Service) -> None:
        self._service = service
        #: The inputs of each row at the last comparison; empty before the first.
        self._seen: dict[str, dict[tuple[str, str], object]] = {}
        self._lookers: dict[StreamClient, _View] = {}
        self._ticked: set[StreamClient] = set()
        self._expected = 0
        self._looking = BoundedSemaphore(1)
        self._vitals_at = 0.0
        self._sending = PeriodicTask(
            self._send_changes,
            period_s=lambda: ROWS_S if self._expected else None,
            what="sending rows to viewers",
        )

    def expect(self) -> Callable[[], None]:
        """Start tracking changes for a client that is about to connect, so that it misses none.

        Call the returned function when the client has disconnected, or if it never connects.
        """
        self._expected += 1
        try:
            with self._looking:
                if not self._seen:
                    list(self._changes(()))
        except BaseException:
            self._leave()
            raise
        return self._leave

    def _leave(self) -> None:
        self._expected -= 1

    def add(
        self, client: StreamClient, clearance: Clearance, *, vitals: bool, app: str | None = None
    ) -> None:
        """Send rows to a client that was expected, with the vitals or with ticks."""
        if vitals and app is None:  # the vitals cover all apps
            self._vitals_at = 0.0
        else:
            self._ticked.add(client)
            if not self._lookers:  # it loads its first vitals with its lists
                self._vitals_at = time.monotonic() + VITALS_S
        self._lookers[client] = clearance, app
        if not self._sending.is_running:
            self._sending.start()
        if len(self._lookers) == 1:
            self._sending.wake()

    def forget(self, client: StreamClient) -> None:
        self._lookers.pop(client, None)
        self._ticked.discard(client)

    def stop(self, timeout_s: float) -> None:
        self._sending.stop(timeout_s)

    def _send_changes(self) -> None:
        if not self._expected:  # stay idle until the next client is expected
            self._seen = {}
            return
        with self._looking:
            views = set(self._lookers.values())
            changed = list(self._changes({kind for kind, _ in views}))
            for kind, app in views:
                if frames := [each[kind] for of, each in changed if app is None or of in {"", app}]:
                    self._send(b"".join(frames), (kind, app), len(frames))
        if time.monotonic() >= self._vitals_at:
            self._vitals_at = time.monotonic() + VITALS_S
            self._send_vitals()

    def _send_vitals(self) -> None:
        for client in cooperatively(list(self._ticked)):
            client.push(_TICK)
        if len(self._lookers) > len(self._ticked):
            frame = named_frame("vitals", reply(ClusterVitalsReply, self._service.vitals.cluster()))
            for client in cooperatively(self._lookers.keys() - self._ticked):
                client.push(frame)

    def _send(self, frames: bytes, view: _View, count: int) -> None:
        for client, its_view in cooperatively(list(self._lookers.items())):
            if its_view == view:
                client.push(frames, count)

    # --- finding changes ------------------------------------------------------------------------

    def _changes(
        self, kinds: Collection[Clearance]
    ) -> Iterator[tuple[str, dict[Clearance, bytes]]]:
        """Yield the app and a frame for each clearance, for every row that has changed."""
        instances = self._service.instances.all()
        for what, rows in (
            ("instance", self._instances(instances)),
            ("app", self._apps(instances)),
            ("queue", self._queues()),
            ("branch", self._branches()),
        ):
            before = self._seen.get(what, {})
            now = self._seen[what] = {}
            changed = []
            for app, name, made_of, show in cooperatively(rows):
                now[app, name] = made_of
                if before.get((app, name)) != made_of:
                    changed.append((app, {kind: named_frame(what, show(kind)) for kind in kinds}))
            # These come first, because another app may have taken the name of an instance.
            for app, name in before.keys() - now.keys():
                key = {"app": app, "name": name} if what == "queue" else {"name": name}
                yield app, dict.fromkeys(kinds, named_frame(f"{what}-gone", key))
            yield from changed

    def _instances(self, instances: Collection[Instance]) -> Iterator[_Row]:
        service = self._service
        apps = {app.name: app for app in service.apps.all()}
        for instance in instances:
            fresh = service.statuses.of(instance)
            made_of = (
                instance,
                apps.get(instance.app),
                fresh.status,
                service.scaling.mark(instance),
            )
            yield instance.app, instance.name, made_of, partial(self._instance, instance, fresh)

    def _instance(self, instance: Instance, fresh: FreshStatus, clearance: Clearance) -> object:
        spec = self._service.find.effective(instance)
        mark = self._service.scaling.mark(instance)
        return instance_reply(instance, spec, fresh, mark, clearance)

    def _apps(self, instances: Collection[Instance]) -> Iterator[_Row]:
        names: dict[str, list[str]] = {}
        for instance in instances:
            names.setdefault(instance.app, []).append(instance.name)
        for app in self._service.apps.all():
            of_app = names.get(app.name, [])
            broker = self._service.find.broker_of(app)
            show = partial(app_reply, app, of_app, broker=broker)
            yield app.name, app.name, (app, of_app, broker), show

    def _queues(self) -> Iterator[_Row]:
        for queue in self._service.queues.all():
            yield queue.app, queue.name, queue, partial(_queue, queue)

    def _branches(self) -> Iterator[_Row]:
        for info in self._service.branches.view().branches:
            count = self._service.branches.count_owned(info.id)
            # The time since the last heartbeat, and ``since``, which is computed from it, change
            # all the time. They do not count as changes of the row.
            made_of = (replace(info, heard_s=0.0, since=0.0), count)
            yield "", info.id, made_of, partial(_branch, info, count)


def _queue(queue: Queue, _clearance: Clearance) -> object:
    return queue_reply(ListedQueueReply, queue)


def _branch(info: BranchInfo, count: int, _clearance: Clearance) -> object:
    return branch_reply(info, count, None)
