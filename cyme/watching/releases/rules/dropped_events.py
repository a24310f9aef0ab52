"""What is left of a comparison of tasks if the event leader has dropped some of them."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from cyme.values import replace
from cyme.watching.history.missing_periods import Span
from cyme.watching.releases.rules.task_comparison import Comparison

#: A trial goes on for this many seconds after dropped events, if its watch has the time.
SETTLE_S: Final = 15.0


def despite(tasks: Comparison, drops: Sequence[Span], now: float) -> Comparison:
    """Turn the signs that missing tasks can feign into a doubt.

    A hang stands, because the worker has confirmed it. So does an error: an account takes no runs
    while successes are dropped. A drop of only the history's rows leaves the accounts whole.
    """
    of_events = [each for each in drops if each.lacks_events]
    if not of_events:
        return tasks
    tasks = replace(tasks, has_gaps=True)
    fault = tasks.fault if tasks.hung else ""
    certain = replace(tasks, fault=fault, polling=frozenset(), lagging=frozenset(), starved="")
    last = max(of_events, key=lambda each: each.until)
    doubt = f"Cyme could not compare all tasks {last.period} ({last.detail})"
    is_open = tasks.errors.is_open or now - last.until < SETTLE_S
    errors = replace(tasks.errors, doubts=(doubt, *tasks.errors.doubts), is_open=is_open)
    return replace(certain, errors=errors)
