"""Keeps the apps, queues and groups of the watched workers, and switches their task events on.

The queues become records, so everything that works on declared queues works on them. A record
outlives the last worker of its queue, which is how that loss is noticed.

Without a pause, the only commands that change a worker switch its events. Cyme declares a queue
at the broker only for an instance or a task that it sends, so these records change nothing there.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Final

from cyme.base.greenlets.rate_limited_log import RateLimitedLog
from cyme.base.runtime.timers import timer_s
from cyme.base.text.words import listed
from cyme.controller.apps import Apps
from cyme.controller.proposals import queues_after
from cyme.controller.queues import Queues
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import BrokerUnavailable, Conflict, CymeError, InvalidRequest
from cyme.models.access import Caller, Role
from cyme.models.changes import spec_with
from cyme.models.names import DIRECT_QUEUE_PREFIX
from cyme.models.records import Broker
from cyme.models.running_workers import Ability, RunningWorker
from cyme.store.groups import stored_groups
from cyme.values import replace
from cyme.watching.ledger.watched_apps import WatchedApps
from cyme.watching.watch.groups import StoredGroups
from cyme.watching.watch.pauses import QueuePauses
from cyme.watching.watch.unconsumed import UnconsumedQueues
from cyme.watching.workers.task_events import WatchedEvents
from cyme.watching.workers.use_cases import Workers

logger = logging.getLogger(__name__)

#: A new worker may announce itself to nobody, so the command is repeated, as Flower does.
ENABLE_EVENTS_PERIOD_S: Final = timer_s(5.0)
#: The first survey waits for the heartbeats of workers, which show who does not answer it.
LISTEN_S: Final = timer_s(3.0)

#: The timeout for a write, and the pause between equal warnings, in seconds.
WRITE_TIMEOUT_S: Final = 10.0
LOG_PERIOD_S: Final = 600.0

_CALLER: Final = Caller(Role.ADMIN, "the watch")


class Watching(UseCases):
    def __init__(
        self,
        context: Context,
        apps: Apps,
        queues: Queues,
        workers: Workers,
        survey_if_due: Callable[[], None],
        events: WatchedEvents,
        watched_apps: WatchedApps,
        groups: StoredGroups,
        pauses: QueuePauses,
        unconsumed: UnconsumedQueues,
        catch_up: Callable[[Broker], bool],  # with the broker's copy of the pauses
        app: str | None,  # None if this branch watches no workers
        parameters: Mapping[str, object] | None = None,  # that the branch's options give to the app
    ) -> None:
        super().__init__(context)
        self._apps = apps
        self._queues = queues
        self._workers = workers
        self._survey_if_due = survey_if_due
        self._events = events
        self._watched_apps = watched_apps
        self._groups = groups
        self._pauses = pauses
        self._unconsumed = unconsumed
        self._catch_up = catch_up
        self.app = app
        self._parameters = parameters
        self._log = RateLimitedLog(logger, self._clock, period_s=LOG_PERIOD_S)
        self._has_stepped = False
        self._knows_pauses = False
        self._followed: object = None

    def pause_s(self) -> float:
        return ENABLE_EVENTS_PERIOD_S if self._has_stepped else LISTEN_S

    def keep_app(self) -> None:
        """Create the app, and let all follow a change of the options, such as a new password."""
        if self.app is None or not self._can_write():
            return
        try:
            self._keep(self.app, {"broker": self._default_broker, **(self._parameters or {})})
            self._events.resume(self._watched_apps.broker)  # only the app has its options
            self._watched_apps.review()
            for name in self._watched_apps.names():
                self._keep_announced(name, has_workers=False)
        except CymeError as exc:
            self._log.warn("cannot watch the workers", exc.detail)

    def step(self) -> None:
        self._has_stepped = True
        self.keep_app()
        workers = self._workers
        if self.app is None or self._records.app(self.app) is None or not self._can_write():
            return
        try:
            if self._leaders.is_here(workers.watched_broker):
                # A plain worker lacks its paused queues, and would seem to be of another group.
                self._knows_pauses = self._knows_pauses or self._catch_up(workers.watched_broker)
                self._survey_if_due()
                self._follow_workers()
                for each in workers.blind_spots():
                    self._log.warn("Cyme cannot see", each)
                # A new plain worker gets the command from the survey that finds it.
                if workers.coverage.may_broadcast and not workers.coverage.is_complete:
                    self._events.broadcast(workers.watched_broker)
                for app in self._watched_apps.names():
                    self._pauses.keep(app)
                self._unconsumed.step(self.app)
        except BrokerUnavailable:
            pass  # the broker's monitor reports that
        except CymeError as exc:
            self._log.warn("cannot watch the workers", exc.detail)

    def only_watches(self, app: str) -> bool:
        """Return whether an app's workers run elsewhere, so that it cannot have instances."""
        if app == self.app:
            return True
        record = self._records.app(app)
        if record is None or app not in self._watched_apps:
            return False
        has_had_workers = bool(stored_groups(self._records, app))
        return has_had_workers and not self._watched_apps.runs_own_workers(record)

    def nodes(self, app: str) -> list[str]:
        """Return an app's known workers, without waiting."""
        return list(dict.fromkeys(it.node for it in self._workers.surveyed(app) if it.queues))

    def check_can_limit(self, app: str) -> None:
        """Raise if workers of an app run, and none of them would apply a limit."""
        if any(each.can(Ability.LIMITS) for each in self._workers.surveyed(app)):
            return
        surveyed = self._workers.unsupervised()
        workers = [each for each in surveyed if each.app == app and each.runs]
        if any(each.is_identified and not each.has_answered for each in workers):
            return  # It is attached, and only its first answer will name its additions.
        if workers and not any(each.can(Ability.LIMITS) for each in workers):
            raise Conflict(
                f"Cyme only watches {listed([each.node for each in workers])}, and no worker "
                "announces the addition for limits. Add 'import cyme_worker.attach' to the "
                "application, or use 'cyme adopt'."
            )

    def check_can_consume(self, app: str, changes: Mapping[str, object]) -> None:
        """Raise if a new instance would take tasks of watched workers, and lacks their code."""
        if not self.only_watches(app) or changes.get("celery_app") or changes.get("worker_command"):
            return
        groups = stored_groups(self._records, app).values()
        theirs = {name for each in groups for name in each.queues}
        if shared := [name for name in queues_after(changes) if name in theirs]:
            raise Conflict(
                f"Cyme only watches the workers of {listed(shared)}, and lacks their code. So an "
                "instance would discard their tasks. Give the app or the instance its celery_app."
            )

    def _keep(self, name: str, parameters: Mapping[str, object]) -> None:
        app = self._records.app(name)
        if app is None or spec_with(app.spec, parameters) != app.spec:
            self._apps.put(name, parameters, caller=_CALLER, timeout_s=WRITE_TIMEOUT_S)

    def _follow_workers(self) -> None:
        # Only a survey brings news, and describing a large fleet is costly.
        inputs = self._workers.coverage.surveys, self._watched_apps.broker, self._knows_pauses
        if inputs == self._followed:
            return
        self._followed = inputs
        by_app: dict[str, list[RunningWorker]] = {name: [] for name in self._watched_apps.names()}
        watched = self._workers.watched()
        for worker in watched:
            if worker.runs:
                by_app.setdefault(worker.app, []).append(worker)
        if self._workers.coverage.surveys:
            self._unconsumed.note([each for workers in by_app.values() for each in workers])
        for worker in self._missed(watched):
            by_app.setdefault(worker.app, []).append(worker)
        for app, workers in by_app.items():
            try:
                self._keep_announced(app, has_workers=bool(workers))
                self._declare_queues(app, workers)
                if self._knows_pauses:
                    ended = [it for it in watched if it.app == app and not it.runs]
                    self._groups.follow(app, workers, ended)
            except CymeError as exc:
                self._followed = None
                self._log.warn(f"cannot watch the workers of {app}", exc.detail)

    def _missed(self, workers: Iterable[RunningWorker]) -> Iterator[RunningWorker]:
        """Yield the newest worker of each group if no survey has found it, and it brings news."""
        oldest_first = sorted(workers, key=lambda each: (each.runs, each.started_at))
        newest = {(each.app, each.group): each for each in oldest_first}
        for worker in (each for each in newest.values() if each.was_missed):
            stored = stored_groups(self._records, worker.app).get(worker.group)
            if stored is None:
                yield worker
            elif stored.release != worker.release:
                yield replace(worker, pool=stored.pool, slots=stored.slots)

    def _keep_announced(self, name: str, *, has_workers: bool) -> None:
        """Create an app that workers announce, and let it follow the watch's way to the broker."""
        app = self._records.app(name)
        if name == self.app or (app and self._watched_apps.runs_own_workers(app)):
            return
        if not (has_workers or stored_groups(self._records, name)):
            return  # a caller has created it, with a login of its own
        if parameters := self._watched_apps.broker_parameters():
            if app is None and (self._parameters or {}).get("show_arguments"):
                parameters["show_arguments"] = True
            self._keep(name, parameters)

    def _declare_queues(self, app: str, workers: Iterable[RunningWorker]) -> None:
        for name in sorted({name for each in workers for name in each.lasting_queues}):
            if name.startswith(DIRECT_QUEUE_PREFIX):
                continue  # it belongs to an instance of some branch
            if self._records.queue(app, name) is None:
                try:
                    self._queues.put(app, name, caller=_CALLER, timeout_s=WRITE_TIMEOUT_S)
                except InvalidRequest as exc:
                    self._log.warn("cannot declare a queue", exc.detail)
