"""Deletes the kept copies of an app's failed tasks with that app, because they have its arguments.

Laws:

* a copy is deleted only after its app, and only if it is known to be that app's own;
* the deletion of an app does not depend on a broker;
* a copy that is younger than a new app of the same name stays.

The event leader reads the copies in turn with the retries, because RabbitMQ hides the messages of
one pass from another.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence
from math import inf
from typing import Final

import gevent
from gevent.pool import Pool
from msgspec import Struct

from cyme.base.runtime.timers import timer_s
from cyme.brokers.task_interfaces import FailedTask, TaskGateway
from cyme.controller.apps import APPS_MAX, Apps
from cyme.controller.earlier_workers import EarlierWorkers
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import CymeError, DeadlineExceeded, NotSupported
from cyme.models.access import Caller, Role, require
from cyme.models.records import Broker
from cyme.models.tasks import KeptDetails
from cyme.peers.remote import remote
from cyme.watching.ledger.watched_apps import WatchedApps
from cyme.watching.listing.filters import TaskFilter
from cyme.watching.retrying.facts import RetryFacts
from cyme.watching.retrying.sender import YIELD_S
from cyme.watching.retrying.use_cases import TaskRetries
from cyme.worker_protocol.failed_tasks import AGE_S_MAX

logger = logging.getLogger(__name__)

#: Timeouts for one pass over a broker's copies, in seconds: while a request waits, and later.
PASS_TIMEOUT_S: Final = 5.0
LATER_PASS_TIMEOUT_S: Final = 120.0
#: The fraction of that time that the leader takes, so that its answer arrives.
PASS_PART: Final = 0.8

#: The pause before a later pass, in seconds. It doubles after each failure.
PAUSE_S: Final = timer_s(5.0)
PAUSE_S_MAX: Final = 300.0

#: A pass yields to other greenlets after this many copies.
SLICE: Final = 100


class AppAtBroker(Struct, frozen=True, kw_only=True):
    """What identifies the copies of an app at one broker. It outlasts the app's records."""

    app: str
    created_at: float  # tells it from a later app of the same name
    broker: Broker
    queues: tuple[str, ...]
    unshared_queues: tuple[str, ...]  # those that no other app uses
    is_watched: bool  # whether the workers that announce its name belong to it
    is_default: bool  # whether the workers that announce no name belong to it


class KeptCopies(UseCases):
    def __init__(
        self,
        context: Context,
        apps: Apps,
        earlier_workers: EarlierWorkers,
        watched_apps: WatchedApps,
        facts: RetryFacts,
        retries: TaskRetries,
        gateway: TaskGateway,
    ) -> None:
        super().__init__(context)
        self._apps = apps
        self._earlier_workers = earlier_workers
        self._watched_apps = watched_apps
        self._facts = facts
        self._retries = retries
        self._gateway = gateway
        self._greenlets = Pool(APPS_MAX)

    def stop(self, timeout_s: float) -> None:
        self._greenlets.kill(timeout=timeout_s)

    def count(self, app: str, *, caller: Caller) -> int | None:
        """Return how many copies the deletion of an app would delete; None if that is unknown."""
        require(caller, Role.OPERATOR, "count the copies of failed tasks")
        places = self._places_of(app)
        try:
            return sum(self._ask(each, caller, dry_run=True) for each in places)
        except CymeError:
            return None

    def delete_app(
        self,
        app: str,
        *,
        force: bool = False,
        caller: Caller,
        if_match: int | None = None,
        timeout_s: float,
    ) -> str:
        """Delete an app and its copies. Return a note on the copies that are left; often empty."""
        require(caller, Role.OPERATOR, "delete apps")
        places = self._places_of(app)
        self._apps.delete(app, force=force, caller=caller, if_match=if_match, timeout_s=timeout_s)
        notes = [self._drop(each, caller, PASS_TIMEOUT_S) for each in places]
        if not self._greenlets.full():
            self._greenlets.spawn(self._drop_later, app, places, caller)
        return " ".join(filter(None, notes))

    def _places_of(self, app: str) -> list[AppAtBroker]:
        created_at = self._find.app(app).created_at
        places = []
        for broker in self._facts.brokers_of(TaskFilter(apps=(app,))):
            users = [each for plan in self._facts.plans_on(broker) for each in plan.queues.items()]
            queues = {queue for queue, apps in users if app in apps}
            of_others = {queue for queue, apps in users if apps != {app}}
            place = AppAtBroker(
                app=app,
                created_at=created_at,
                broker=broker,
                queues=tuple(queues),
                unshared_queues=tuple(queues - of_others),
                is_watched=app in self._watched_apps,
                is_default=app == self._watched_apps.own,
            )
            places.append(place)
        return places

    def _drop_later(self, app: str, places: Sequence[AppAtBroker], caller: Caller) -> None:
        """Delete the copies that were left, and those that the app's last workers add."""
        ends_at = self._clock.monotonic() + AGE_S_MAX
        pause_s = PAUSE_S
        try:
            while places and self._clock.monotonic() < ends_at:
                gevent.sleep(pause_s)
                if self._earlier_workers.list(app=app):
                    continue
                places = [each for each in places if self._drop(each, caller, LATER_PASS_TIMEOUT_S)]
                pause_s = min(2 * pause_s, PAUSE_S_MAX)
        except Exception:  # the top of a greenlet
            logger.exception("deleting the copies of the app %s failed", app)

    def _drop(self, place: AppAtBroker, caller: Caller, timeout_s: float) -> str:
        """Delete an app's copies at one broker. Return a note if some may be left."""
        try:
            self._ask(place, caller, dry_run=False, timeout_s=timeout_s)
        except CymeError as exc:
            note = (
                f"Copies of failed tasks of the app {place.app} may be left at the broker "
                f"{place.broker.masked_url}. {exc.detail} Branch {self._peers.here} tries again "
                "while it runs."
            )
            logger.warning("%s", note)
            return note
        return ""

    def _ask(
        self,
        place: AppAtBroker,
        caller: Caller,
        *,
        dry_run: bool,
        timeout_s: float = PASS_TIMEOUT_S,
    ) -> int:
        return self._leaders.ask(
            place.broker,
            self.drop_copies_here,
            place=place,
            dry_run=dry_run,
            caller=caller,
            timeout_s=timeout_s,
        )

    @remote(writes=True, is_idempotent=True, since=(0, 8))
    def drop_copies_here(
        self, place: AppAtBroker, dry_run: bool, *, caller: Caller, timeout_s: float
    ) -> int:
        """Delete or only count an app's copies at one broker, and return their number."""
        require(caller, Role.OPERATOR, "delete the copies of failed tasks")
        late = DeadlineExceeded("The broker took too long.")
        turns = self._retries.turns
        turns.await_free([place.broker], timeout_s)
        with turns.taken(place.broker), gevent.Timeout(PASS_PART * timeout_s, late):
            try:
                return self._go_through(place, dry_run=dry_run)
            except NotSupported:  # workers keep no copies on this kind of broker
                return 0

    def _go_through(self, place: AppAtBroker, *, dry_run: bool) -> int:
        count = 0
        with self._gateway.failed_tasks(place.broker) as kept:
            for number, task in enumerate(kept, 1):
                is_older = task.failed_at < self._successor_created_at(place)
                if is_older and self._is_own(place, task, kept.details(task)):
                    count += 1
                    if not dry_run:
                        kept.drop(task)
                if number % SLICE == 0:
                    gevent.sleep(YIELD_S)
        return count

    def _successor_created_at(self, place: AppAtBroker) -> float:
        """Return when a new app took the name of a deleted one; infinity if none has."""
        record = self._records.app(place.app)
        if record is None or record.created_at == place.created_at:
            return inf
        return record.created_at

    def _is_own(self, place: AppAtBroker, task: FailedTask, details: KeptDetails) -> bool:
        if place.broker.kind.is_per_app:
            return True
        if any(each not in place.unshared_queues for each in details.other_queues):
            return False  # it also stands for a failure in another app's queue
        if details.app:
            return place.is_watched and details.app == place.app
        name, _, branch = details.worker.partition("@")
        is_of_cluster = branch in self._members.ids()
        if details.instance_app:  # another cluster may have an app of the same name
            is_here = is_of_cluster or details.queue in place.queues
            return is_here and details.instance_app == place.app
        # The worker of an instance of Cyme 0.7 notes only its node name.
        if is_of_cluster and (instance := self._records.instance_or_tombstone(name)):
            return instance.app == place.app and task.failed_at >= instance.created_at
        return place.is_default and details.queue in place.unshared_queues
