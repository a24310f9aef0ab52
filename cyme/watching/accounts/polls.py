"""Measures how long the tasks of a name have polled, which no event reports."""

from __future__ import annotations

from math import inf

from msgspec import Struct

#: A task polls once it has had this many retries, and while it is seen this often, in seconds.
#: Tasks that never end pile up, so their tries come later than their countdown asks.
POLL_RETRIES = 10
POLLING_TASK_GAP_S = 60.0


class Poll(Struct, array_like=True, gc=False):
    """Follows one task of a name for as long as it polls, and then the next.

    The time since the first retry of the name would not do: earlier tasks may have ended on an old
    worker, or without an event.
    """

    task: str = ""
    since: float = -inf
    seen_at: float = -inf
    lasted_s: float = 0.0

    def note(self, task: str, at: float, retries: int) -> None:
        """Note that a task was retried."""
        if at - self.seen_at > POLLING_TASK_GAP_S:
            self.task = task  # the one that was followed has stopped polling
            self.since = self.seen_at = at
            self.lasted_s = 0.0
        elif task == self.task and at > self.seen_at:
            self.seen_at = at
            self.lasted_s = at - self.since if retries >= POLL_RETRIES else 0.0
