"""Passes the events of a broker to its next event leader, so that each is taken exactly once.

A broker keeps no events for a late listener, and two listeners both get each event. So:

1. The new leader subscribes, and holds its task events back while another branch still listens.
2. The former leader listens until the new one has subscribed, and until it has read all earlier
   events. If it is too far behind for that, it reports them as dropped.
3. It then stops, and sends its unfinished tasks and the time of each worker's last events.
4. The new leader skips the events up to those times, and takes the others.

A worker's events of one kind arrive in the order of their times, so step 4 compares no two clocks.
Both sides wait only for some seconds. After that, events may be missing or taken twice.
"""

from __future__ import annotations

import logging
import time
import zlib
from collections.abc import Callable, Collection, Sequence
from typing import Final

import gevent
import msgspec

from cyme.base.formats.compressed import UnpacksTooLarge, inflated
from cyme.errors import Conflict, CymeError, NotFound, TooLarge
from cyme.models.branches import BranchState
from cyme.models.records import BranchId
from cyme.peers.peers import Peers
from cyme.peers.remote import remote
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.history.history import TaskHistory
from cyme.watching.ledger.collected import Collected, LastEvents

logger = logging.getLogger(__name__)

#: Each side waits this many seconds for the other.
HANDOVER_TIMEOUT_S: Final = 8.0
HANDOVER_CALL_TIMEOUT_S: Final = 1.5
HANDOVER_POLL_S: Final = 0.1

#: The former leader has this many seconds to read the events from before the new subscription.
OVERLAP_S: Final = 0.4
#: One that is behind has this many seconds more.
CATCH_UP_S: Final = 4.0

TASKS_PER_CALL: Final = 500
HANDED_BYTES_MAX: Final = 128 * 1024 * 1024


class Handover:
    """Both sides of the protocol.

    Args:
        collected: Returns this branch's sink of a broker's key, if it has one.
        judge_soon: Has this branch choose the event leaders again.
    """

    def __init__(
        self,
        peers: Peers,
        history: TaskHistory,
        collected: Callable[[str], Collected | None],
        judge_soon: Callable[[], None],
    ) -> None:
        self._peers = peers
        self._history = history
        self._collected = collected
        self._judge_soon = judge_soon

    @remote(writes=False)
    def listens_here(self, key: str) -> bool:
        self._judge_soon()  # the caller may have noticed a change first
        collected = self._collected(key)
        return collected is not None and collected.is_listening

    # --- the new leader -------------------------------------------------------------------------

    def await_former(self, collected: Collected, branches: Collection[BranchId]) -> bool:
        """Wait until none of some branches will hand over; return whether one may still listen."""
        answers = self._peers.ask_all(
            branches, self.listens_here, key=collected.key, timeout_s=HANDOVER_CALL_TIMEOUT_S
        )
        with gevent.Timeout(HANDOVER_TIMEOUT_S, False):
            while collected.is_holding and any(
                self._may_hand_over(each, bool(answers.get(each))) for each in branches
            ):
                gevent.sleep(HANDOVER_POLL_S)
        return collected.is_holding and any(answers.values())

    def _may_hand_over(self, branch: BranchId, listens: bool) -> bool:
        info = self._peers.info(branch)
        if info is None or info.is_absent:
            return False
        return listens or info.state is BranchState.LEAVING

    @remote(writes=True)
    def adopt_tasks_here(self, key: str, packed: bytes) -> None:
        tasks = msgspec.msgpack.decode(_unpacked(packed), type=list[SeenTask])
        collected = self._sink(key)
        if not collected.is_holding:
            raise Conflict("This branch has gone on, and may know later states of these tasks.")
        collected.adopt(tasks)
        for task in tasks:
            self._history.note(task)

    @remote(writes=True)
    def continue_events_here(self, key: str, packed: bytes, until: float | None) -> None:
        last = msgspec.msgpack.decode(_unpacked(packed), type=LastEvents)
        self._sink(key).continue_after(last, until)

    def _sink(self, key: str) -> Collected:
        if (collected := self._collected(key)) is None:
            raise NotFound("This branch does not listen to that broker.")
        return collected

    # --- the former leader ----------------------------------------------------------------------

    def await_next(self, key: str, leader: Callable[[], BranchId | None]) -> BranchId | None:
        """Return the next leader once it has subscribed; None if there is none to hand over to."""
        with gevent.Timeout(HANDOVER_TIMEOUT_S, False):
            while (branch := leader()) is not None and branch != self._peers.here:
                try:
                    if self._peers.ask(
                        branch, self.listens_here, key=key, timeout_s=HANDOVER_CALL_TIMEOUT_S
                    ):
                        gevent.sleep(OVERLAP_S)
                        return branch
                except CymeError as exc:
                    logger.debug("the next event leader is not ready: %s", exc.detail)
                gevent.sleep(HANDOVER_POLL_S)
        return None

    def await_backlog(self, collected: Collected) -> None:
        """After ``await_next``, wait until the events that the next leader lacks are taken."""
        subscribed_at = time.monotonic() - OVERLAP_S
        with gevent.Timeout(CATCH_UP_S, False):
            while collected.lag_s > time.monotonic() - subscribed_at:
                gevent.sleep(HANDOVER_POLL_S)
            collected.leave_rest_to_next()
            return
        collected.on_shed(1)  # their number is not known

    def hand_over(self, collected: Collected, branch: BranchId, until: float | None) -> None:
        """Send the state of a sink that has stopped listening."""
        tasks = collected.unfinished()
        try:
            for first in range(0, len(tasks), TASKS_PER_CALL):
                self._send_tasks(collected, branch, tasks[first : first + TASKS_PER_CALL])
            self._peers.ask(
                branch,
                self.continue_events_here,
                key=collected.key,
                packed=_packed(collected.last_events()),
                until=until,
                timeout_s=HANDOVER_CALL_TIMEOUT_S,
            )
        except CymeError as exc:
            logger.warning("cannot hand the task events over to branch %s: %s", branch, exc.detail)

    def _send_tasks(
        self, collected: Collected, branch: BranchId, tasks: Sequence[SeenTask]
    ) -> None:
        packed = _packed([each.handed_over() for each in tasks])
        try:
            self._peers.ask(
                branch,
                self.adopt_tasks_here,
                key=collected.key,
                packed=packed,
                timeout_s=HANDOVER_CALL_TIMEOUT_S,
            )
        except (Conflict, TooLarge):
            return  # they stay in this branch's history
        uuids = [each.uuid for each in tasks]
        collected.forget(uuids)
        self._history.remove(uuids)


def _packed(value: object) -> bytes:
    return zlib.compress(msgspec.msgpack.encode(value), 1)


def _unpacked(packed: bytes) -> bytes:
    try:
        return inflated(packed, HANDED_BYTES_MAX)
    except UnpacksTooLarge as exc:
        raise TooLarge(f"The handover is refused: {exc}.") from exc
