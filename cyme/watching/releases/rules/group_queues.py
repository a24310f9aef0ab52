"""Decides which queues the release of a group of attached workers has left without a reader.

No diagnosis precedes a rollout, and a platform stops workers for its own reasons. So a new finding
about a queue does not show by itself that a release has caused it.

Laws:

* A queue that another group or app reads is never the release's, also while that has no worker.
* Workers whose queues change form another group. So a group *replaces* those that lose their last
  worker during its rollout, if it is new or has grown. Their workers count as its earlier ones.
* A group is not replaced while its platform starts workers for it, as it does for Jobs.
* A queue is the release's if its workers send to it, and no other code was seen to do so. The code
  of a failed release does not count.
* So is a queue that the group's earlier workers have read, and its new ones do not.
* The platform has ``READER_DUE_S`` to start a worker for such a queue. That time begins anew after
  an outage, during which no worker could connect.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence, Set
from functools import cached_property
from itertools import takewhile
from typing import Final

from msgspec import Struct, field

from cyme.base.runtime.timers import timer_s
from cyme.models.names import group_name
from cyme.models.releases.groups import GroupRelease, Histories
from cyme.models.running_workers import RunningWorker
from cyme.watching.ledger.task_stats import Send
from cyme.watching.releases.rules.attached_trial import workers_of
from cyme.watching.releases.rules.blame import GroupScope

#: A platform may need this many seconds for a machine and an image.
READER_DUE_S: Final = timer_s(120.0)

#: A worker names each queue that it sends to once in this many seconds.
NAMING_PERIOD_S: Final = timer_s(30.0)


class QueueUse(Struct, frozen=True, kw_only=True, dict=True):
    """Who reads the queues of an app, and who sends to them.

    Attributes:
        groups: The queues of each of its groups, with or without workers.
        foreign: The queues of the other apps on the broker.
        sends: When each worker on the broker first named a queue that it sends to.
        failed: The names of its releases that have failed.
        watched_since: Since when Cyme has seen the workers without a break.
        occupied_at: When each group last had a worker, if this branch has seen one.
    """

    workers: Sequence[RunningWorker]
    groups: Mapping[str, Collection[str]]
    foreign: Set[str]
    sends: Mapping[Send, float]
    failed: Collection[str]
    watched_since: float
    histories: Histories = field(default_factory=dict)
    occupied_at: Mapping[str, float] = field(default_factory=dict)

    def scope_of(self, trial: GroupRelease, now: float) -> GroupScope:
        new = workers_of(trial, self.workers)
        nodes = frozenset(each.node for each in new)
        sent_at = self._first_sent_at(trial, nodes)
        replaces = self._replaced(trial, new)
        left_at = self._left(trial, replaces)
        changed_at = self._added(trial, sent_at) | left_at
        read = {queue for each in new for queue in each.lasting_queues}
        read.update(*self._read_by_group.values())
        read.update(self._of_other_groups({trial.group, *replaces, *self._former(replaces)}))
        # Workers that have not answered may read any queue.
        unread = frozenset(changed_at.keys() - read - self.foreign if trial.group else ())
        due_at = {it: max(changed_at[it], self.watched_since) + READER_DUE_S for it in unread}
        return GroupScope(
            nodes=nodes,
            queues=frozenset({*read, *sent_at, *unread}),
            unread=unread,
            overdue=frozenset(it for it in unread if now >= due_at[it]),
            left=unread.intersection(left_at),
            leaving=self._leaving(trial, new),
            replaces=replaces,
        )

    @cached_property
    def _read_by_group(self) -> dict[str, set[str]]:
        """The queues of each group's running workers."""
        distinct = {(each.group, each.lasting_queues) for each in self.workers if each.runs}
        by_group: dict[str, set[str]] = {}
        for group, queues in distinct:
            by_group.setdefault(group, set()).update(queues)
        return by_group

    def _of_other_groups(self, own: Collection[str]) -> set[str]:
        return {it for name, queues in self.groups.items() if name not in own for it in queues}

    def _former(self, names: Collection[str]) -> set[str]:
        """Return what some groups were called before a release changed their queues."""
        firsts = [self.histories[name][-1] for name in names if name in self.histories]
        lasts = (history[0] for history in self.histories.values())
        unnamed = [each for each in lasts if each.group == group_name(each.queues)]
        return {
            last.group
            for last in unnamed
            for first in firsts
            if last.began_at < first.began_at and last.label != first.label
            if not set(last.queues).isdisjoint(first.queues)
        }

    def _earlier(self, trial: GroupRelease) -> list[GroupRelease]:
        return [each for each in self.histories.get(trial.group, ()) if each.label != trial.label]

    def _is_new(self, trial: GroupRelease) -> bool:
        return not any(each.is_kept for each in self._earlier(trial))

    def _lacking(self, trial: GroupRelease) -> set[str]:
        """Return the other groups that a release has not reached."""
        reached = {name for name, it in self.histories.items() if it[0].label == trial.label}
        return self.groups.keys() - reached - {trial.group}

    def _replaced(self, trial: GroupRelease, new: Sequence[RunningWorker]) -> tuple[str, ...]:
        # A release that follows a failed one may have the same fault.
        failed = takewhile(lambda each: not each.is_kept, self._earlier(trial))
        names = {name for each in (trial, *failed) for name in each.replaces}
        before = sum(it.group == trial.group and it.release != trial.label for it in self.workers)
        has_grown = 0 < before < sum(each.runs for each in new)
        if trial.group and (has_grown or self._is_new(trial)):
            since = trial.began_at - READER_DUE_S
            empty = self.groups.keys() - self._read_by_group.keys()
            names.update(it for it in empty if self._last_worker_at(it) >= since)
        names -= {each.group for each in self.workers if each.started_at > trial.began_at}
        return tuple(sorted(names & self._lacking(trial)))

    def _last_worker_at(self, group: str) -> float:
        """A group may have had workers until this branch began to look."""
        return self.occupied_at.get(group, self.watched_since)

    def _leaving(self, trial: GroupRelease, new: Sequence[RunningWorker]) -> frozenset[str]:
        """Return the queues that lose their last reader when the earlier workers stop."""
        if not (trial.group and new):
            return frozenset()
        own = {trial.group}
        if self._is_new(trial):
            unnamed = (it for it in self._lacking(trial) if it == group_name(self.groups[it]))
            own.update(it for it in unnamed if not set(self.groups[it]).isdisjoint(trial.queues))
        by_group = self._read_by_group
        read = {queue for each in new for queue in each.lasting_queues}
        read.update(*(by_group[name] for name in by_group.keys() - own))
        read |= self._of_other_groups(own)
        read_now = set[str]().union(*by_group.values())
        return frozenset(read_now - read - self.foreign)

    def _first_sent_at(self, trial: GroupRelease, nodes: Collection[str]) -> dict[str, float]:
        first_at: dict[str, float] = {}
        for send, at in self.sends.items():
            if send.node in nodes and send.release == trial.label:
                first_at[send.queue] = min(at, first_at.get(send.queue, at))
        return {queue: max(at, trial.began_at) for queue, at in first_at.items()}

    def _added(self, trial: GroupRelease, sent_at: Mapping[str, float]) -> dict[str, float]:
        listened_at = min([self.watched_since, *self.sends.values()])  # also before an outage
        if trial.began_at - listened_at < NAMING_PERIOD_S:
            return {}
        suspects = {trial.label, *self.failed}
        usual = {each.queue for each in self.sends if each.release not in suspects}
        return {queue: at for queue, at in sent_at.items() if queue not in usual}

    def _left(self, trial: GroupRelease, replaces: Collection[str]) -> dict[str, float]:
        """Return when the last of the group's earlier workers has ended that read each queue."""
        own = (each for each in self.workers if each.group == trial.group)
        ends = [(each.seen_at, each.lasting_queues) for each in own if not each.runs]
        ends += [(self._last_worker_at(name), tuple(self.groups[name])) for name in replaces]
        # Those workers may have ended long ago, or have passed their node names on.
        kept = [each for each in self._earlier(trial) if each.is_kept]
        ends += [(trial.began_at, each.queues) for each in kept[:1]]
        return {queue: max(at, trial.began_at) for at, queues in sorted(ends) for queue in queues}
