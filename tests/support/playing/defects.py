"""A fault that is planted in the code of one task, and the runs that it has had."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import NamedTuple

from tests.support.days import ErrorKind
from tests.support.days.chance import stream


@dataclass(frozen=True, slots=True, kw_only=True)
class Defect:
    task: str
    error: ErrorKind | None  # None if the task hangs
    share: float = 1.0  # of the runs
    max_retries: int = 0
    retry_delay_s: float = 0.0

    def strikes(self, task_id: str, attempt: int) -> bool:
        """Return whether it spoils a run. Real workers make the same choice."""
        return stream(attempt, task_id).happens(self.share)

    def __str__(self) -> str:
        what = f"raises {self.error.exception} in {self.error.place}" if self.error else "hangs"
        retries = f", and retries after {self.retry_delay_s:.0f} s" if self.max_retries else ""
        return f"{self.task} {what} in {self.share:.0%} of its runs{retries}"


class Run(NamedTuple):
    at_s: float  # its end, or the start of a run that hangs
    is_struck: bool


@dataclass(slots=True)
class Planted:
    """A defect, and all runs of its task with that code."""

    defect: Defect
    runs: list[Run] = field(default_factory=list)
