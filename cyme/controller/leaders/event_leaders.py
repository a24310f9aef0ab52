"""The one way to ask the event leader of a broker."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Final, TypeVar

from cyme.base.greenlets.deadlines import Deadlines
from cyme.errors import OwnerUnreachable
from cyme.models.records import BranchId, Broker
from cyme.peers.peers import Peers
from cyme.peers.remote import CALLS

#: A hung event leader is not suspected for some seconds. It gets this fraction of the timeout to
#: show that it answers, so that enough time is left to do the work without it.
ANSWER_PART: Final = 0.2

T = TypeVar("T")


class EventLeaders:
    def __init__(
        self,
        peers: Peers,
        deadlines: Deadlines,
        leader_of: Callable[[Broker], BranchId | None],  # None if no branch can lead
    ) -> None:
        self._peers = peers
        self._deadlines = deadlines
        self._leader_of = leader_of

    def of(self, brokers: Iterable[Broker]) -> list[BranchId]:
        """Return the leaders of some brokers. This branch stands in where there is none."""
        return sorted({self._leader_of(each) or self._peers.here for each in brokers})

    def is_here(self, broker: Broker) -> bool:
        return self.of([broker]) == [self._peers.here]

    def asked_about(self, brokers: Iterable[Broker]) -> Sequence[Broker]:
        """Return the brokers that are meant by a call to a leader which does not name any.

        If this branch leads none, the caller has another view of the cluster, and means them all.
        """
        brokers = list(brokers)
        return [each for each in brokers if self.is_here(each)] or brokers

    def ask(
        self,
        broker: Broker,
        call: Callable[..., T],
        /,
        *,
        timeout_s: float,
        **arguments: object,
    ) -> T:
        """Ask the leader of a broker, like ``Peers.ask``. Without it, this branch does the work."""
        [leader] = self.of([broker])
        deadline = self._deadlines.after(timeout_s)
        if leader != self._peers.here and (info := self._peers.info(leader)) and info.is_alive:
            may_have_run = False
            try:
                self._peers.check_answers(leader, timeout_s=ANSWER_PART * timeout_s)
                left_s = self._deadlines.left_s(deadline)
                may_have_run = True
                return self._peers.ask(leader, call, timeout_s=left_s, **arguments)
            except OwnerUnreachable:
                if may_have_run and not CALLS[call.__name__].is_idempotent:
                    raise
        return call(timeout_s=self._deadlines.left_s(deadline), **arguments)
