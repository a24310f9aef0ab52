"""The past of the workers that no supervisor knows: their answers, their ends and their restarts.

The evidence is their events, their answers to surveys, and the broker's view of their connections.

Laws:

* a worker keeps the queues of its last answer until it gives another. Until its first answer, it
  has those that it states with its events;
* only the answer to ``stats`` shows which worker of a shared node name it is from. So each of them
  has the queues that it states, or else all that none states, and the registered tasks of all;
* silence alone does not end a worker, because a solo worker is silent while it runs a task. A
  worker has ended if it has announced that, or if the broker has lost its connection;
* a worker that reconnects has not restarted. Its uptime shows the difference;
* a message has vanished if it has left a queue while none of that queue's workers did anything.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Mapping, Sequence, Set
from math import inf
from typing import Final, NamedTuple

from cyme.models.names import group_name, worker_id_of
from cyme.models.running_workers import Deliveries, Life, Presence, QueueTraces, WorkerProfile
from cyme.models.task_events import NO_STATEMENT, Statement
from cyme.values import replace
from cyme.watching.ledger.heard_workers import (
    PROCESSES_MAX,
    WORKER_KEPT_S,
    WORKERS_MAX,
    WorkerRecord,
)

#: Two uptimes are those of one process if its starts differ by at most this many seconds.
_SAME_START_S: Final = 4.0

#: The most surveys with vanished messages that are remembered for a queue.
_VANISHED_MAX: Final = 8

#: The most counts of deliveries that are remembered.
_COUNTS_MAX: Final = 120

_NO_PROFILE: Final = WorkerProfile()


def _precedes(life: Life, later: Life) -> bool:
    """Return whether a life is that of another process, which did not run beside the later one."""
    is_other = later.began_at - life.began_at > _SAME_START_S
    return is_other and life.ended_at - later.began_at <= _SAME_START_S


class WorkerPast(NamedTuple):
    """What the events and the surveys have shown of one worker. Moments are seconds since 1970 UTC.

    Attributes:
        heard: What its events show; None if it has sent none.
        profile: Its last answer, to the survey that began at ``asked_at``; None if it gave none.
        answers: Whether it answered the latest survey.
        processes: The lives that its uptimes have shown, the latest last.
        misses: How many surveys in a row found no connection of it, the last at ``missed_at``.
    """

    id: str
    node: str
    heard: WorkerRecord | None = None
    profile: WorkerProfile | None = None
    asked_at: float = -inf
    answers: bool = False
    processes: tuple[Life, ...] = ()
    misses: int = 0
    missed_at: float = -inf

    @property
    def statement(self) -> Statement:
        return NO_STATEMENT if self.heard is None else self.heard.statement

    @property
    def failures(self) -> Mapping[str, int]:
        return {} if self.heard is None else self.heard.failures

    @property
    def seen_at(self) -> float:
        return max(self.asked_at, self.heard.seen_at if self.heard else -inf)

    @property
    def began_at(self) -> float:
        """When its latest process began, or was first seen."""
        starts = [each.began_at for each in self.processes[-1:]]
        if self.heard is not None and (self.heard.beats or not starts):
            starts.append(self.heard.began_at)
        return max(starts, default=self.asked_at)

    @property
    def may_be_older(self) -> bool:
        """Whether neither an event nor an uptime has shown its start."""
        is_start_heard = self.heard is not None and self.heard.is_start_heard
        return not (is_start_heard or self.processes)

    @property
    def group(self) -> str:
        """The name of its group; empty if it has neither answered nor stated that."""
        if self.profile is None:
            return group_name(self.statement.queues, self.statement.group)
        return group_name(self.profile.lasting_queues, self.profile.announcement.group)

    @property
    def release(self) -> str:
        """The name of its release. Its events have that before its first answer."""
        profile = self.profile or _NO_PROFILE
        return (self.heard.release if self.heard else "") or profile.announcement.release

    @property
    def is_solo(self) -> bool:
        return self.profile is not None and self.profile.pool == "solo"

    @property
    def left_at(self) -> float | None:
        """When it announced its shutdown; None if it has not, or has answered since."""
        left_at = self.heard.left_at if self.heard else None
        return left_at if left_at is not None and left_at >= self.asked_at else None

    @property
    def is_lost(self) -> bool:
        """Whether it has ended without a shutdown, or cannot reach the broker."""
        # Redis only counts connections, and a worker that leaves during a survey spoils the count.
        needed = 2 if self.is_solo else 1
        return self.misses >= needed and self.missed_at >= self.seen_at and self.left_at is None

    @property
    def has_died_at_work(self) -> bool:
        heard = self.heard
        return self.is_lost and heard is not None and bool(heard.active or heard.has_lost_task)

    @property
    def has_ended(self) -> bool:
        return self.left_at is not None or self.is_lost

    def presence(self, now: float) -> Presence:
        if self.has_ended:
            return Presence.GONE
        heard = self.heard
        has_stopped = heard is not None and heard.beats and self.asked_at < heard.overdue_at <= now
        return Presence.RUNNING if self.answers and not has_stopped else Presence.SILENT

    @property
    def is_quiet(self) -> bool:
        """Whether only its connection can show that it still runs."""
        heard = self.heard
        is_heard = heard is not None and heard.is_up and (heard.beats or self.profile is None)
        return not (self.answers or is_heard or self.has_ended)

    @property
    def deaths(self) -> tuple[Life, ...]:
        """The lives of its processes that have ended without a shutdown."""
        last = (Life(self.began_at, self.seen_at),) if self.is_lost else ()
        if self.heard is None or not self.heard.beats:  # such a worker announces no shutdown
            return (*self.processes[:-1], *last)
        earlier = (
            Life(each.began_at, each.seen_at)
            for each in self.heard.breaks
            if not any(
                life.began_at < each.seen_at and each.back_at < life.ended_at
                for life in self.processes
            )
        )
        return (*earlier, *last)

    def answered(self, profile: WorkerProfile, asked_at: float, now: float) -> WorkerPast:
        processes = self.processes
        if profile.uptime_s is not None:
            life = Life(now - profile.uptime_s, now)
            processes = (*(each for each in processes if _precedes(each, life)), life)
        return WorkerPast(
            id=self.id,
            node=self.node,
            profile=profile,
            asked_at=asked_at,
            answers=True,
            processes=processes[-PROCESSES_MAX:],
        )


class Roster:
    """The workers of one broker. ``heard`` is always what their events show, by their ids.

    Attributes:
        surveyed_at: When the latest survey began; None if another one is needed at once.
        answers: How many workers answered that survey.
        awaits_load: Whether that survey was not sent, because an application is still loading.
    """

    def __init__(self) -> None:
        self.surveyed_at: float | None = None
        self.surveys = 0
        self.answers = 0
        self.awaits_load = False
        self._known: dict[str, WorkerPast] = {}
        self._of_plain: dict[str, WorkerProfile] = {}  # what the plain ones of a shared name have
        self._surveyed: Set[str] = frozenset()
        self._work: dict[str, object] = {}
        self._vanished: dict[str, tuple[float, ...]] = {}
        self._followed: Set[str] = frozenset()
        self._unvisited: Set[str] = frozenset()
        self._deliveries: tuple[Deliveries, ...] = ()

    def known(self, heard: Mapping[str, WorkerRecord]) -> list[WorkerPast]:
        """Return the workers in the order of their ids."""
        self._note_events(heard)
        for unheard in self._known.keys() - heard.keys():
            if (past := self._known[unheard]).heard is None:
                continue
            # The ledger has forgotten it. Without its events, a shutdown would look like a death.
            if past.has_ended or not (past.answers or past.is_solo):
                del self._known[past.id]
            else:
                self._known[past.id] = past._replace(heard=None)
        return [self._known[each] for each in sorted(self._known)]

    def present(self, heard: Mapping[str, WorkerRecord]) -> list[WorkerPast]:
        """Return the same without the departed workers, which ``heard`` may lack."""
        self._note_events(heard)
        unheard = {it.id for it in self._known.values() if it.heard is None or it.answers}
        return [self._known[each] for each in sorted(heard.keys() | unheard)]

    def _note_events(self, heard: Mapping[str, WorkerRecord]) -> None:
        for each in heard.values():
            past = self._known.get(each.id) or WorkerPast(each.id, each.node)
            if past.heard is not each:
                self._known[each.id] = past._replace(heard=each)

    @property
    def traces(self) -> QueueTraces:
        return QueueTraces(self._vanished, self._unvisited, self._deliveries)

    def expire(self) -> None:
        """Note that another survey is needed at once."""
        self.surveyed_at = None

    def note_answers(
        self,
        heard: Mapping[str, WorkerRecord],
        profiles: Mapping[str, WorkerProfile],
        began_at: float,
        now: float,
        *,
        awaits_load: bool = False,
    ) -> None:
        """Note a survey. ``profiles`` has one answer for each node name."""
        self.awaits_load = awaits_load
        self._of_plain = {node: it for node, it in self._of_plain.items() if node in profiles}
        self.answers = len(profiles)
        self.surveyed_at = began_at
        self.surveys = self.surveys + 1
        for past in self.known(heard):
            if past.answers:
                self._known[past.id] = past._replace(answers=False)
            is_old = past.heard is None and now - past.seen_at > WORKER_KEPT_S
            if is_old and not (past.is_solo and past.is_quiet):  # its task may take longer
                del self._known[past.id]
        up_by_node = Counter(each.node for each in heard.values() if each.is_up)
        for node, profile in profiles.items():
            past = self._author(node, profile)
            own = _as_stated(profile, past.statement) if up_by_node[node] > 1 else profile
            self._known[past.id] = past.answered(own, began_at, now)
        unheard = sorted(self._known.keys() - heard.keys(), key=lambda it: self._known[it].asked_at)
        for each in unheard[:-WORKERS_MAX]:
            del self._known[each]
        self._surveyed = frozenset(self._known)

    def _author(self, node: str, profile: WorkerProfile) -> WorkerPast:
        """Return the worker that has given an answer. That, or its events, may lack the pid."""
        worker_id = worker_id_of(node, profile.announcement.identity or profile.pid)
        known = self._known.get(worker_id) or self._known.get(node)
        if known is None and worker_id == node:
            namesakes = (each for each in self._known.values() if each.node == node)
            known = max(namesakes, key=lambda each: each.seen_at, default=None)
        return known or WorkerPast(worker_id, node)

    def shared_names(self, heard: Mapping[str, WorkerRecord]) -> set[str]:
        """Return the node names that have answered, and that another worker may have too."""
        pasts = self.present(heard)
        others = {each.node for each in pasts if not (each.answers or each.has_ended)}
        return {each.node for each in pasts if each.answers} & others

    def note_namesakes(
        self, node: str, answer: WorkerProfile, stats: Sequence[WorkerProfile], now: float
    ) -> None:
        """Note the workers that have answered ``stats`` under one name, after ``note_answers``."""
        authors = [(self._author(node, each), each) for each in (answer, *stats)]
        answers = [answer, *(past.profile for past, _ in authors if past.profile is not None)]
        answers.append(self._of_plain.get(node, answer))
        of_all = _joined(answers)
        stated = {frozenset(past.statement.queues) for past, _ in authors}
        unstated = [each for each in answers if frozenset(each.lasting_queues) not in stated]
        of_plain = self._of_plain[node] = _joined(unstated or [answer])
        for past, own in authors:
            profile = replace(
                own,
                queues=past.statement.queues or of_plain.queues,
                lasting_queues=past.statement.queues or of_plain.lasting_queues,
                registered=of_all.registered,
                paused_queues=answer.paused_queues,
                published_queues=answer.published_queues,
                running=None,
            )
            self._known[past.id] = past.answered(profile, self.surveyed_at or now, now)
        self._surveyed = frozenset(self._known)

    def quiet(self, heard: Mapping[str, WorkerRecord]) -> list[WorkerPast]:
        """Return the workers that may have ended, the one that most probably runs first."""
        quiet = (each for each in self.known(heard) if each.is_quiet)
        return sorted(quiet, key=lambda each: (not each.is_solo, -each.seen_at))

    def note_connections(
        self, quiet: Collection[str], connected: Collection[str] | None, now: float
    ) -> None:
        """Note which quiet workers have a connection, by their ids; None if that is not shown."""
        for past in filter(None, map(self._known.get, quiet)):
            is_there = past.is_solo if connected is None else past.id in connected
            misses = 0 if is_there else past.misses + 1
            self._known[past.id] = past._replace(misses=misses, missed_at=now)

    def note_work(self, heard: Mapping[str, WorkerRecord], events: Mapping[str, int]) -> Set[str]:
        """Return the queues whose workers have all answered, and done nothing since the last call.

        Args:
            events: How many task events have come from each node name so far.
        """
        before = self._work
        self._work = {}
        idle: set[str] = set()
        others: set[str] = set()
        for past in self.known(heard):
            profile = past.profile or _NO_PROFILE
            work = self._work[past.id] = profile.pid, profile.taken, events.get(past.node, 0)
            if work != before.get(past.id):
                others.update(profile.queues)
            elif past.answers:
                idle.update(profile.lasting_queues)
            elif not past.has_ended:
                others.update(profile.queues)
        idle -= others
        self._followed = idle & self._vanished.keys()
        self._unvisited = frozenset()
        self._vanished = {queue: self._vanished.get(queue, ()) for queue in idle}
        return idle

    def note_passed(self, queues: Set[str] | None, now: float) -> None:
        """Note that a message has passed through one of some queues, after ``note_work``.

        ``queues`` is empty if no message has, and None if that is not known.
        """
        if queues is not None and not queues:
            self._unvisited = self._followed
        elif queues and queues <= self._vanished.keys():  # otherwise a worker may have taken it
            for queue in queues:
                self._vanished[queue] = (*self._vanished[queue], now)[-_VANISHED_MAX:]

    def note_deliveries(self, surplus: int, now: float) -> None:
        counts = [*self._deliveries, Deliveries(now, surplus)]
        if len(counts) > _COUNTS_MAX:
            # While the surplus rises, the counts from before its rise are still needed.
            middle = _COUNTS_MAX // 2
            del counts[middle if surplus > counts[middle].surplus else 0]
        self._deliveries = tuple(counts)

    def has_news(self, heard: Mapping[str, WorkerRecord], now: float) -> bool:
        """Return whether a worker has come or gone since the latest survey, or may have."""
        if (since := self.surveyed_at) is None:
            return True
        return any(
            since < each.changed_at(now) or (each.is_up and each.id not in self._surveyed)
            for each in heard.values()
        ) or any(
            each._replace(heard=heard.get(each.id, each.heard)).is_quiet
            for each in self._known.values()
            if each.misses and not each.is_lost
        )


def listed_failures(
    pasts: Sequence[WorkerPast], app_of: Callable[[str], str]
) -> dict[str, dict[str, int]]:
    """Return the failures that a list shows, by the ids of the workers that have any.

    Those of an ended worker pass to its latest namesake in the same app, so a restart adds no row.
    """
    in_order = sorted(pasts, key=lambda each: (not each.has_ended, each.began_at))
    heirs = {(each.node, app_of(each.id)): each for each in in_order}
    by_id: dict[str, Counter[str]] = {}
    for past in (each for each in pasts if each.failures):
        heir = heirs[past.node, app_of(past.id)] if past.has_ended else past
        by_id.setdefault(heir.id, Counter()).update(past.failures)
    return {worker: dict(counts) for worker, counts in by_id.items()}


def _as_stated(answer: WorkerProfile, stated: Statement) -> WorkerProfile:
    """Correct queues that may be a namesake's, before a watch stores them for the wrong app."""
    if not stated.queues or set(stated.queues) == set(answer.lasting_queues):
        return answer
    return replace(answer, queues=stated.queues, lasting_queues=stated.queues)


def _joined(profiles: Sequence[WorkerProfile]) -> WorkerProfile:
    """Return the queues and the registered tasks that any of some answers has."""
    return WorkerProfile(
        queues=tuple(sorted({name for each in profiles for name in each.queues})),
        lasting_queues=tuple(sorted({name for each in profiles for name in each.lasting_queues})),
        registered=tuple(sorted({name for each in profiles for name in each.registered})),
    )
