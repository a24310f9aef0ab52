"""Gathers the facts about the queues of a broker, and about stray queues on its server."""

from __future__ import annotations

import json
import time
from collections.abc import Collection, Iterable, Mapping, Sequence
from functools import cache
from typing import Final

import gevent

from cyme.brokers.interfaces import Inspections
from cyme.brokers.keys import broker_key
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import BrokerUnavailable, CymeError
from cyme.models.broker import PolicyLoss
from cyme.models.figures.vitals import QueueVitals
from cyme.models.inspection import DEFAULT_QUEUE, StrayQueue, StraySearch
from cyme.models.latest import Latest
from cyme.models.names import DIRECT_QUEUE_PREFIX, direct_queue
from cyme.models.records import App, Broker, Policy
from cyme.models.releases import OPEN
from cyme.models.scaling import GroupScaling, Scaling
from cyme.models.task_events import SENT
from cyme.store.scaling import group_scalings_of, pause_of, scaling_of
from cyme.values import replace
from cyme.watching.collecting.collector import LISTENERS_MAX
from cyme.watching.diagnosis.facts.question import Asked
from cyme.watching.diagnosis.rules.abandoned import REMEMBERED_MAX, StrayPasts, Strays
from cyme.watching.diagnosis.rules.consuming import slips
from cyme.watching.diagnosis.rules.inputs import QueueFacts
from cyme.watching.ledger.task_stats import TaskLedger
from cyme.watching.queues.monitor import QueueMonitor
from cyme.watching.workers.use_cases import Workers

#: Maximum number of queues that are read afresh, and of guessed queue names that are tried.
QUEUES_MAX: Final = 20
GUESSES_MAX: Final = 60

#: Timeouts for the broker to report one queue and for the search for strays, in seconds.
QUEUE_TIMEOUT_S: Final = 1.0
STRAYS_S: Final = 1.0

#: Seconds between two readings of a queue, which show whether it moves.
BETWEEN_READINGS_S: Final = 0.7

_LATE: Final = "the broker did not answer in time"

#: A queue that a worker has sent to is tried for this many seconds.
SENT_S: Final = 600.0

_Groups = Sequence[tuple[Policy, GroupScaling]]


class QueueFactFinder(UseCases):
    """Remembers each stray queue until it is empty.

    Only a thorough question guesses names on a broker that logs missing queues. A stray that one
    question has found is therefore checked by all later ones, so that the status reports it too.
    """

    def __init__(
        self,
        context: Context,
        queue_monitor: QueueMonitor,
        inspections: Inspections,
        workers: Workers,
    ) -> None:
        super().__init__(context)
        self._queue_monitor = queue_monitor
        self._inspections = inspections
        self._workers = workers
        self._remembered: Latest[tuple[str, str], None] = Latest(REMEMBERED_MAX)
        self._pasts: Latest[object, StrayPasts] = Latest(LISTENERS_MAX)

    def backlogged(self) -> set[str]:
        """Return the names of the queues in which tasks waited at the last poll."""
        return {row.name for row in self._queue_monitor.known() if row.waiting}

    def policy_losses(self, asked: Asked) -> tuple[PolicyLoss, ...]:
        poller = self._queue_monitor.pollers.of(asked.broker)
        return tuple(poller.probe.policy_losses()) if poller else ()

    def first_look(self, asked: Asked, stopped: Collection[str]) -> list[QueueFacts]:
        """Return the facts of the queues, by default with the direct queues of ``stopped``.

        Raises:
            BrokerUnavailable: The broker does not answer.
        """
        deadline = time.monotonic() + QUEUE_TIMEOUT_S
        rows = self._polled_rows(asked)
        to_read = _to_read(asked, rows.values(), stopped)
        for name in sorted(to_read):
            # Stop at the deadline, so that there is time left to report a broker that hangs.
            if time.monotonic() < deadline:
                row = self._look(asked, name)
                if _was_read(row) or name not in rows:
                    rows[name] = row
        queues = self._facts(asked, [rows[name] for name in sorted(rows)])
        queues += [QueueFacts(name=name, error=_LATE) for name in sorted(to_read - rows.keys())]
        for each in queues:
            if each.depth and each.name not in asked.there.queues:
                self._remember(asked, each.name)
        # Direct queues are seldom used, and an empty one adds no information.
        used = [each for each in queues if each.depth or each.hidden or not _is_direct(each.name)]
        if used or asked.queues is None:
            return used
        return queues  # the question names only such queues

    def _polled_rows(self, asked: Asked) -> dict[str, QueueVitals]:
        """Return the monitor's latest figures. A question that names queues reads them afresh."""
        if asked.queues is not None:
            return {}
        key_of = cache(lambda url: self._namespace_of(broker_key(Broker(url))))
        return {
            row.name: row
            for row in self._queue_monitor.rows()
            if row.app in asked.there.queues.get(row.name, ()) and key_of(row.broker) == asked.key
        }

    def second_look(self, asked: Asked, queues: list[QueueFacts], began: float) -> list[QueueFacts]:
        """Read the non-empty queues again a moment later, to see whether they move."""
        filled = sorted(
            (each for each in queues if each.depth), key=lambda each: -(each.depth or 0)
        )
        if not filled:
            return queues
        gevent.sleep(max(0.0, began + BETWEEN_READINGS_S - time.monotonic()))
        deadline = time.monotonic() + QUEUE_TIMEOUT_S
        later = {}
        for each in filled[:QUEUES_MAX]:  # a distant broker has time only for the deepest
            if time.monotonic() < deadline and _was_read(row := self._look(asked, each.name)):
                [facts] = self._facts(asked, [row])
                later[each.name] = replace(facts, depth_before=each.depth)
        return [later.get(each.name, each) for each in queues]

    def strays(
        self, asked: Asked, ledger: TaskLedger, alerted: Collection[str] = ()
    ) -> tuple[Strays, Strays]:
        """Search for stray queues, and return those in use and the abandoned ones.

        Args:
            alerted: The queues with an alert for lack of a worker. Only that outlasts a restart.
        """
        declared = frozenset({*asked.there.queues, *map(direct_queue, asked.there.consumers)})
        remembered = [name for key, name in self._remembered if key == asked.key]
        queues = _to_seek_elsewhere(asked, remembered)
        guesses = dict.fromkeys([*remembered, *alerted, *self._guesses(queues, ledger)])
        undeclared = [name for name in guesses if name not in declared]
        search = StraySearch(
            known=declared,
            queues=tuple(queues),
            guesses=tuple(undeclared[:GUESSES_MAX]),
            virtual_hosts=self._virtual_hosts(asked.broker),
        )
        strays = self._inspections.strays(asked.broker, search, timeout_s=STRAYS_S)
        if asked.queues is None:  # a search of all queues shows which strays are gone
            for name in remembered:
                self._remembered.pop((asked.key, name), None)
        for each in strays:
            if each.location or asked.broker.kind.logs_missing_queues or each.name in remembered:
                self._remember(asked, each.name)
        if asked.queues is None and self._workers.is_watched(asked.broker):
            self._list_strays(asked, strays, ledger)
        pasts = self._pasts[asked.place] = self._pasts.get(asked.place) or StrayPasts()
        now = self._clock.wall()
        return pasts.split(strays, now, now - ledger.missed_at, alerted)

    def _list_strays(self, asked: Asked, strays: Iterable[StrayQueue], ledger: TaskLedger) -> None:
        """Add them to the lists of a watch, which learns all other queues from their workers."""
        own_app = self._workers.app_of("")
        names = (each.name for each in strays if not each.location and not each.has_workers)
        apps = {name: (self._sender(asked, ledger, name) or own_app,) for name in names}
        self._queue_monitor.watch_strays(asked.broker, apps)
        self._find.note_strays(apps)

    def _guesses(self, queues: Sequence[str], ledger: TaskLedger) -> list[str]:
        """Return the names where tasks for some queues may have gone, the likeliest first."""
        sent = [it.queue for it in ledger.recents if it.kind is SENT and it.queue]
        since = self._clock.wall() - SENT_S
        sent += (name for name, (_, at) in ledger.destinations.items() if at > since)
        default = [DEFAULT_QUEUE] if queues else []
        # RabbitMQ logs each unknown name, so typos are tried only for queues without work.
        working = {row.name for row in self._queue_monitor.known() if row.out_rate or row.waiting}
        typos = [typo for name in queues if name not in working for typo in slips(name)]
        return [*reversed(sent), *default, *typos]

    def with_strays(
        self,
        asked: Asked,
        queues: Sequence[QueueFacts],
        strays: Iterable[StrayQueue],
        known_tasks: Collection[str],
        ledger: TaskLedger,
    ) -> list[QueueFacts]:
        """Return the queues with the strays on the broker itself that concern the question."""
        alike = {name for each in queues if not each.depth for name in slips(each.name)}
        names = {each.name for each in queues}
        depths: dict[str, int] = {}
        for each in strays:
            is_ours = each.task in known_tasks or (asked.key, each.name) in self._remembered
            is_included = asked.is_about_all and is_ours
            is_concerned = each.name in alike or is_included
            is_abandoned_here = not each.location and not each.has_workers
            if is_concerned and is_abandoned_here and each.name not in names:
                depths[each.name] = depths.get(each.name, 0) + each.depth
                self._remember(asked, each.name)
        consumers = 0 if asked.broker.kind.counts_consumers else None
        facts = [replace(each, consumed_at=asked.consumed_at.get(each.name, ())) for each in queues]
        for name, depth in depths.items():
            sender = self._sender(asked, ledger, name)
            facts.append(QueueFacts(name=name, depth=depth, consumers=consumers, sender=sender))
        return facts

    def _sender(self, asked: Asked, ledger: TaskLedger, queue: str) -> str:
        node, _ = ledger.destinations.get(queue, ("", 0.0))
        instance = self._records.instance_or_tombstone(node.partition("@")[0])
        if node and instance is None and self._workers.is_watched(asked.broker):
            return self._workers.app_of(node)
        return instance.app if instance and self._records.app(instance.app) else ""

    def _remember(self, asked: Asked, name: str) -> None:
        self._remembered[asked.key, name] = None

    def _virtual_hosts(self, broker: Broker) -> tuple[str, ...]:
        """Return the virtual hosts of a server that the cluster or an application names."""
        named = [self._default_broker]
        for app in self._records.apps():
            loaded = self._find_application(None, app)
            named += filter(None, (self._find.broker_of(app), loaded.broker if loaded else None))
        server = broker.hostname, broker.port
        hosts = {each.virtual_host for each in named if (each.hostname, each.port) == server}
        return tuple(sorted(hosts)[:QUEUES_MAX])

    def _facts(self, asked: Asked, rows: Sequence[QueueVitals]) -> list[QueueFacts]:
        groups = {app: group_scalings_of(self._records, app) for app in {it.app for it in rows}}
        return [self._of_row(asked, row, groups[row.app]) for row in rows]

    def _of_row(self, asked: Asked, row: QueueVitals, groups: _Groups) -> QueueFacts:
        app = self._records.app(row.app)
        kind = asked.broker.kind
        arguments = self._arguments(app, row.name) if app and kind.has_queue_arguments else {}
        length_max = arguments.get("x-max-length")
        ttl_ms = arguments.get("x-message-ttl")
        ttl_s = ttl_ms / 1000 if isinstance(ttl_ms, int) else None
        workers_max, group, is_temporary = self._scaling(row.app, row.name, groups)
        release = self._records.release(row.app)
        return QueueFacts(
            name=row.name,
            app=row.app,
            depth=row.depth,
            depth_doubt=row.depth_doubt,
            hidden=row.hidden,
            # Unless the broker counts consumers, the row only repeats Cyme's own count.
            consumers=row.consumers if kind.counts_consumers else None,
            # On RabbitMQ the age is an estimate, which does not count expired messages.
            oldest_s=min(row.oldest_s, ttl_s) if row.oldest_s and ttl_s else row.oldest_s,
            in_rate=row.in_rate,
            out_rate=row.out_rate,
            error=row.error,
            error_kind=row.error_kind,
            is_missing=row.is_missing,
            is_paused=app is not None and row.name in app.paused_queues,
            age_s=row.age_s or 0.0,
            is_growing=row.is_growing,
            length_max=length_max if isinstance(length_max, int) else None,
            ttl_s=ttl_s,
            rejects=str(arguments.get("x-overflow")).startswith("reject-publish"),
            workers_max=workers_max,
            group=group,
            has_temporary_bounds=is_temporary,
            release=release.number if release and release.state in OPEN else None,
        )

    def _scaling(self, app: str, queue: str, groups: _Groups) -> tuple[int | None, str, bool]:
        """Return ``workers_max``, ``group`` and ``has_temporary_bounds`` of a queue's facts."""
        records = self._records
        now = self._clock.wall()
        if pause_of(records, app, now) is not None:
            return None, "", False
        scaling = (scaling_of(records, app) or Scaling()).at(now)
        app_max = scaling.bounds.max if scaling.bounds else None
        for _, group in groups:
            if queue in group.queues and (own := group.at(now).bounds):
                return own.max or app_max, ",".join(group.queues), bool(group.at(now).temporary)
        return app_max, "", bool(scaling.temporary)

    def _arguments(self, app: App, name: str) -> Mapping[str, object]:
        """Return the arguments that Cyme or the application declares a queue with."""
        queue = self._records.queue(app.name, name)
        if queue is None or queue.is_plain:
            queue = self._find.own_queue(app, name)
        arguments = json.loads(queue.options or "{}").get("queue_arguments") if queue else None
        return arguments if isinstance(arguments, dict) else {}

    def _look(self, asked: Asked, name: str) -> QueueVitals:
        app = next(iter(asked.there.queues.get(name, ())), "")
        try:
            return self._queue_monitor.look(asked.broker, app, name, timeout_s=QUEUE_TIMEOUT_S)
        except BrokerUnavailable:
            raise
        except CymeError as exc:
            return QueueVitals(app=app, name=name, broker="", error=exc.detail)


def _may_guess(asked: Asked) -> bool:
    """Return whether the broker may be asked for queues that probably do not exist."""
    return asked.is_thorough or not asked.broker.kind.logs_missing_queues


def _was_read(row: QueueVitals) -> bool:
    """Return whether a look has reached the broker. If not, earlier figures are still the best."""
    return row.age_s is not None


def _is_doubtful(row: QueueVitals) -> bool:
    """Return whether the watched figures of a queue are missing or stale."""
    return row.depth is None or row.age_s is None or row.age_s > QUEUE_TIMEOUT_S


def _to_read(asked: Asked, polled: Collection[QueueVitals], stopped: Collection[str]) -> set[str]:
    """Return the queues that a first look reads at the broker."""
    if polled:
        deepest = sorted(polled, key=lambda row: -(row.depth or 0))[:QUEUES_MAX]
        names = {row.name for row in deepest if _is_doubtful(row)}
    else:
        names = set(sorted(_queues_of(asked), key=_direct_last)[:QUEUES_MAX])
    if asked.queues is None and _may_guess(asked):
        names |= set(map(direct_queue, sorted(stopped)[:QUEUES_MAX]))
    return names


def _to_seek_elsewhere(asked: Asked, remembered: Collection[str]) -> list[str]:
    """Return the queues whose tasks a search looks for in other places, the remembered first."""
    ordered = sorted(_queues_of(asked), key=lambda it: (it not in remembered, _direct_last(it)))
    queues = [name for name in ordered[:QUEUES_MAX] if not _is_direct(name)]
    if _may_guess(asked):
        return queues
    return [name for name in queues if name in remembered]


def _queues_of(asked: Asked) -> Collection[str]:
    return asked.there.queues if asked.queues is None else asked.queues


def _is_direct(name: str) -> bool:
    return name.startswith(DIRECT_QUEUE_PREFIX)


def _direct_last(name: str) -> tuple[bool, str]:
    return _is_direct(name), name
