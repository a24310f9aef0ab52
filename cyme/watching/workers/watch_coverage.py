"""What the surveys of watched workers fail to see, and how long to pause between them then.

Every worker of a broker reads every command, also those for others. A worker that does not accept
the serializer logs an error for each, and answers none. So the surveys back off while a worker
sends events and does not answer, and while no worker is known at all.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence, Set
from typing import Final

from cyme.base.runtime.timers import timer_s
from cyme.base.text.words import listed
from cyme.models.running_workers import MailboxName, QueueTraces, WorkerProfile

#: The pause between surveys of workers that answer, and after a first missed answer, in seconds.
WATCH_SURVEY_PERIOD_S: Final = timer_s(15.0)
SURVEY_PERIOD_S: Final = timer_s(4.5)
#: The first pause for a worker that does not answer. It doubles up to the maximum.
BACKOFF_S: Final = timer_s(60.0)
BACKOFF_S_MAX: Final = timer_s(600.0)

#: A worker counts as deaf after so many missed answers: one may fall into its start. A worker that
#: has answered before is more likely busy.
MISSES_MAX: Final = 2
MISSES_AFTER_ANSWER_MAX: Final = 8

#: A worker and its successor may share a node name for this many seconds.
SHARED_NODE_NAME_S_MAX: Final = timer_s(10.0)

NAMED_MAX: Final = 5


class WatchCoverage:
    """Follows the outcomes of the surveys on the watched broker.

    Attributes:
        surveys: How many surveys this branch has made, of any broker.
        awaits_load: Whether the last survey was not sent, because an application is still loading.
        shared: The node names of several workers that do not all state an identity.
    """

    def __init__(self) -> None:
        self.surveys = 0
        self.awaits_load = False
        self.traces = QueueTraces()
        self._mailboxes: Sequence[MailboxName] = ()
        self._misses: dict[str, int] = {}
        self._counted_at = float("-inf")
        self._answered: set[str] = set()
        self._empty_surveys = 0
        self._are_all_attached = self._is_attached_fleet = False
        self._taken: dict[str, int] = {}
        self._unheard: dict[str, Sequence[str]] = {}  # each with its queues
        self._shared_since: dict[str, float] = {}
        self.shared: list[str] = []

    def note(
        self,
        now: float,
        heard: Set[str],
        answered: Set[str],
        profiles: Mapping[str, WorkerProfile],
        occupied: Set[str] = frozenset(),
    ) -> None:
        """Note a survey. ``heard`` are the workers that were sending events when it began.

        A task may keep the ``occupied`` from answering, so their silence shows nothing new.
        """
        self._answered = {*answered, *(self._answered & heard)}
        # Callers may survey more often.
        is_counted = not 0 <= now - self._counted_at < SURVEY_PERIOD_S
        if is_counted:
            self._counted_at = now
        excused = occupied - self.deaf.keys()
        missed = heard - answered - excused
        self._misses = {node: self._misses.get(node, 0) + is_counted for node in missed}
        self._empty_surveys = 0 if heard or answered else self._empty_surveys + is_counted
        taken = {node: each.taken or 0 for node, each in profiles.items()}
        working = {node for node in taken if taken[node] > self._taken.get(node, taken[node])}
        unheard = (working | self._unheard.keys()) & set(answered - heard) & profiles.keys()
        self._unheard = {
            it: profiles[it].queues for it in unheard if not _holds_events(profiles[it])
        }
        self._taken = taken
        attached = {
            node for node, it in profiles.items() if "refused-messages" in it.announcement.additions
        }
        self._is_attached_fleet = bool(attached) and profiles.keys() == heard == answered
        self._are_all_attached = self._is_attached_fleet and attached == heard

    def count_survey(self) -> None:
        self.surveys += 1

    def note_outcome(self, traces: QueueTraces, *, awaits_load: bool) -> None:
        """Note what a survey has found at the queues, and whether it could be sent."""
        self.traces = traces
        self.awaits_load = awaits_load

    def note_mailboxes(self, mailboxes: Sequence[MailboxName]) -> None:
        """Note where else on the server workers have listened."""
        self._mailboxes = mailboxes

    def note_shared(self, now: float, nodes: Set[str], identified: Set[str] = frozenset()) -> None:
        """Note the shared node names. Under the ``identified``, all workers state identities."""
        self._shared_since = {node: self._shared_since.get(node, now) for node in nodes}
        self.shared = sorted(
            it
            for it in nodes - identified
            if now - self._shared_since[it] >= SHARED_NODE_NAME_S_MAX
        )

    def forget_others(self, heard: Set[str]) -> None:
        """Forget the missed answers of workers that have ended."""
        self._misses = {node: count for node, count in self._misses.items() if node in heard}

    def has_answered(self, node: str) -> bool:
        return node in self._answered

    @property
    def deaf(self) -> Mapping[str, int]:
        """The workers that send events and do not answer, each with its further missed answers."""
        excess = {
            node: count - (MISSES_AFTER_ANSWER_MAX if node in self._answered else MISSES_MAX)
            for node, count in self._misses.items()
        }
        return {node: count for node, count in excess.items() if count >= 0}

    @property
    def is_in_doubt(self) -> bool:
        """Whether a worker may be unable to read commands."""
        return bool(self.deaf or self._misses.keys() - self._answered)

    @property
    def may_broadcast(self) -> bool:
        """Whether watched workers are there, and all of them seem to read commands."""
        return not (self.is_empty or self.is_in_doubt)

    @property
    def is_empty(self) -> bool:
        return self._empty_surveys > 0

    @property
    def is_complete(self) -> bool:
        """Whether each worker answers under its own name, and has events even for its drops."""
        return self._are_all_attached and not self._shared_since

    def needs_frequent_surveys(self, *, shows_deliveries: bool) -> bool:
        """Return whether a survey may find a fault that heartbeats and task events do not show.

        For a plain neighbour of attached workers, that fault is a dropped message.
        """
        if shows_deliveries:
            return not self.is_complete
        return not self._is_attached_fleet or bool(self._shared_since)

    @property
    def pause_s(self) -> float:
        if self.deaf:
            return _doubled(BACKOFF_S, min(self.deaf.values()))
        if self.is_in_doubt:
            return SURVEY_PERIOD_S
        return _doubled(WATCH_SURVEY_PERIOD_S, max(0, self._empty_surveys - 1))

    def blind_spots(
        self,
        *,
        has_application: bool,
        has_queues: bool,
        explained: Collection[str] = (),
        queues: Collection[str] = (),
        unconcerned: Collection[str] = (),
    ) -> Iterator[str]:
        """Yield what Cyme cannot see, with the likely cause and the remedy.

        Args:
            explained: The workers for whose missing events a cause is known.
            queues: If there are any, only the missing events of their workers are named.
            unconcerned: The shared node names that the question is not about.
        """
        elsewhere = "; ".join(map(_options_for, self._mailboxes[:NAMED_MAX]))
        elsewhere = elsewhere and f"Workers have listened on this server with {elsewhere}"
        remedy = "Name their application: cyme watch -A APP. cyme flower also reads celeryconfig.py"
        if has_application:
            remedy = "They may run another application or other settings than -A names"
        if self.deaf:
            why = (
                "Probably accept_content lacks JSON, task_serializer is pickle or a custom one, "
                "control_exchange differs, or remote control is off"
            )
            what = f"the queues of {listed(sorted(self.deaf))}, from which events arrive"
            yield ". ".join(
                filter(
                    None, (f"{what} and no answers, so Cyme asks rarely", why, elsewhere, remedy)
                )
            )
        if self.is_empty and (elsewhere or not has_queues):
            why = (
                "If workers run, their global_keyprefix, control_exchange, accept_content, "
                "database or virtual host differs"
            )
            what = "the workers, as none answers or sends events"
            yield ". ".join((what, elsewhere or why, remedy))
        if shared := [node for node in self.shared if node not in unconcerned]:
            yield (
                f"the state of {listed(shared)}, as several workers answer under one name. "
                "End those that are left over, or give each its own name with -n"
            )
        unheard = [
            node
            for node, own in self._unheard.items()
            if node not in explained and (not queues or any(it in queues for it in own))
        ]
        if unheard:
            yield (
                f"the tasks of {listed(sorted(unheard))}, whose events do not arrive. "
                "Probably event_exchange or event_serializer differs, or heartbeats, gossip and -E "
                f"are all off. {remedy}"
            )


def _holds_events(profile: WorkerProfile) -> bool:
    """Return whether a worker itself reports why its events do not arrive."""
    outbox = profile.own_count and profile.own_count.outbox
    return bool(outbox and outbox.events_trouble)


def _doubled(pause_s: float, times: int) -> float:
    return float(min(BACKOFF_S_MAX, pause_s * 2 ** min(times, 10)))


def _options_for(mailbox: MailboxName) -> str:
    prefix = f"--key-prefix {mailbox.key_prefix!r} " if mailbox.key_prefix else ""
    return f"{prefix}--control-exchange {mailbox.exchange!r}"
