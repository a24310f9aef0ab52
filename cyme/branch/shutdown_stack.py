"""Records what a program has started, to stop it in reverse order."""

from __future__ import annotations

import logging
import sys
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import TypeVar

from cyme.base.greenlets.part import Part
from cyme.errors import CymeError

logger = logging.getLogger(__name__)

#: The default timeout for stopping a part of a branch, in seconds.
PART_STOP_TIMEOUT_S = 5.0

T = TypeVar("T")


class StopAsked(Exception):
    """The program was asked to stop during its start, so no further step begins."""


class ShutdownStack:
    """Starts things in order, and stops them in reverse order.

    On a terminal, the title of each step is printed after '...'. Each step first checks whether the
    program was asked to stop, and raises ``StopAsked`` if so.
    """

    def __init__(self, is_stop_asked: Callable[[], bool]) -> None:
        self._is_stop_asked = is_stop_asked
        self._ends: list[tuple[str, Callable[[], object]]] = []
        self._is_for_good = False

    @property
    def is_for_good(self) -> bool:
        """Whether the workers stop with the program. They stay unless ``plan_stop`` decides so."""
        return self._is_for_good

    def plan_stop(self, *, is_for_good: bool) -> None:
        """Decide whether the workers stop too, before ``stop`` undoes the steps."""
        self._is_for_good = is_for_good

    def step(
        self,
        title: str,
        begin: Callable[[], T],
        *,
        end: Callable[[], object] | None = None,
        end_title: str = "",
    ) -> T:
        """Run a step of the start, and register ``end``, which must limit its own duration."""
        if self._is_stop_asked():
            raise StopAsked
        log_step(title)
        value = begin()
        if end is not None:
            self._ends.append((end_title, end))
        return value

    def run(
        self,
        part: Part,
        title: str = "",
        *,
        end_title: str = "",
        stop_timeout_s: float = PART_STOP_TIMEOUT_S,
    ) -> None:
        """Start a part, and register it to be stopped."""
        self.step(title, part.start, end=partial(part.stop, stop_timeout_s), end_title=end_title)

    def reserve(self) -> ShutdownStack:
        """Return a stack for parts that start later, but stop at this place in the order."""
        reserved = ShutdownStack(self._is_stop_asked)
        self.at_end(reserved.stop)
        return reserved

    def at_end(self, end: Callable[[], object], title: str = "") -> None:
        """Register a function for the stop, even if a stop was already requested."""
        self._ends.append((title, end))

    def stop(self) -> None:
        """Undo all steps, the latest first. A failure does not prevent the remaining steps."""
        while self._ends:
            title, end = self._ends.pop()
            log_step(title)
            try:
                end()
            except CymeError as exc:
                logger.error("%s failed: %s", title or end, exc)  # noqa: TRY400 - an expected error
            except Exception:  # the rest must be stopped too
                logger.exception("%s failed", title or end)


def log_step(step: str) -> None:
    """Log a step at debug level, and print it on a terminal unless the log is quiet."""
    if not step:
        return
    logger.debug("%s", step)
    if sys.stderr.isatty() and logger.isEnabledFor(logging.INFO):
        with suppress(OSError):  # a closed terminal must not prevent the step
            sys.stderr.write(f"... {step}\n")
            sys.stderr.flush()
