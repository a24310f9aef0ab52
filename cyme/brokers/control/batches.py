"""Asks several questions in one message, and gets all answers in one reply.

Only the workers of Cyme 0.6 and later can do that. Others would answer the first question alone.
So questions travel together only if each worker has shown the ability in its last reply.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from cyme.brokers.control.mailbox import Mailbox, PendingCommand
from cyme.models.latest import Latest

NODES_MAX: Final = 10_000


class Batches:
    def __init__(self) -> None:
        self._able: Latest[str, None] = Latest(NODES_MAX)

    def ask(
        self, mailbox: Mailbox, commands: Sequence[PendingCommand], timeout_s: float, wait_s: float
    ) -> None:
        """Do as ``Mailbox.ask``, for commands that all go to the same nodes."""
        if len(commands) <= 1 or commands[0].collects_all:
            mailbox.ask(commands, timeout_s, wait_s)
            return
        first, *others = commands
        is_batch = all(node in self._able for node in first.nodes)
        first.also = others if is_batch else ()
        for node in first.nodes:
            self._able.pop(node, None)
        mailbox.ask([first] if is_batch else commands, timeout_s, wait_s)
        if is_batch and first.answers.keys() - first.batching:  # another worker has that name now
            mailbox.ask(others, timeout_s, wait_s)
        for node in first.batching:
            if all(node in each.answers for each in others):
                self._able[node] = None
