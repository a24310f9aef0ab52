"""Recognizes the tasks that handle their own messages, as those of celery-batches do.

Such a task has a ``Strategy`` of its own. Its messages need not become requests, or pass a gate.
"""

from __future__ import annotations

from typing import Any

_DEFAULT = "celery.worker.strategy:default"


def has_own_strategy(task: Any) -> bool:
    strategy = getattr(task, "Strategy", _DEFAULT)
    if not isinstance(strategy, str):
        strategy = f"{getattr(strategy, '__module__', '')}:{getattr(strategy, '__name__', '')}"
    return strategy not in (_DEFAULT, "celery.worker.strategy.default")
