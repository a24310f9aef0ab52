"""Decides which queues the release of a group of attached workers has left without a reader.

No diagnosis precedes a rollout, and a platform stops workers for its own reasons. So a new finding
about a queue does not show by itself that a release has caused it.

Laws:

* A queue that another group or app reads is never the release's, also while that has no worker.
* A queue is the release's if its workers send to it, and no other code was seen to do so. The code
  of a failed release does not count.
* So is a queue that the group's earlier workers have read, and its new ones do not.
* The platform has ``READER_DUE_S`` to start a worker for such a queue. That time begins anew after
  an outage, during which no worker could connect.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence, Set
from dataclasses import dataclass
from typing import Final

from cyme.features.releases.rules.attached_trial import workers_of
from cyme.features.releases.rules.blame import GroupScope
from cyme.features.releases.rules.noticing import AttachedWorker
from cyme.models.releases.groups import GroupRelease
from cyme.monitoring.task_stats import Send
from cyme.runtime.timers import timer_s

#: A platform may need this many seconds for a machine and an image.
READER_DUE_S: Final = timer_s(120.0)

#: A worker names each queue that it sends to once in this many seconds.
NAMING_PERIOD_S: Final = timer_s(30.0)


@dataclass(frozen=True, slots=True, kw_only=True)
class QueueUse:
    """Who reads the queues of an app, and who sends to them.

    Attributes:
        groups: The queues of each of its groups, with or without workers.
        foreign: The queues of the other apps on the broker.
        sends: When each worker on the broker first named a queue that it sends to.
        failed: The names of its releases that have failed.
        watched_since: Since when Cyme has seen the workers without a break.
    """

    workers: Sequence[AttachedWorker]
    groups: Mapping[str, Collection[str]]
    foreign: Set[str]
    sends: Mapping[Send, float]
    failed: Collection[str]
    watched_since: float

    def scope_of(self, trial: GroupRelease, now: float) -> GroupScope:
        new = workers_of(trial, self.workers)
        nodes = frozenset(each.node for each in new)
        sent_at = self._first_sent_at(trial, nodes)
        changed_at = self._added(trial, sent_at) | self._left(trial)
        readers = (*new, *(each for each in self.workers if each.runs))
        read = {queue for each in readers for queue in each.queues}
        read.update(*(queues for name, queues in self.groups.items() if name != trial.group))
        # Workers that have not answered may read any queue.
        unread = frozenset(changed_at.keys() - read - self.foreign if trial.group else ())
        due_at = {it: max(changed_at[it], self.watched_since) + READER_DUE_S for it in unread}
        return GroupScope(
            nodes=nodes,
            queues=frozenset({*read, *sent_at, *unread}),
            unread=unread,
            overdue=frozenset(it for it in unread if now >= due_at[it]),
        )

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

    def _left(self, trial: GroupRelease) -> dict[str, float]:
        """Return when the last worker of the group has ended that read each queue."""
        own = (each for each in self.workers if each.group == trial.group)
        ends = sorted((each.ended_at, each.queues) for each in own if each.ended_at is not None)
        return {queue: at for at, queues in ends for queue in queues}
