"""Whether the next worker of an instance starts before or after the old one has ended.

The two orders have the names that Docker Swarm gives them. The parameter ``restart_order`` counts
first. Without it, workers overlap unless they may own something that exists only once: a port, a
lock or a file. A single slot that somebody has chosen counts as such a thing.
"""

from __future__ import annotations

from enum import StrEnum

from msgspec import Struct

from cyme.base.text.words import first_few
from cyme.models.application import Application
from cyme.models.records import WorkerSpec

#: A reason names at most this many lifecycle hooks.
HOOKS_NAMED_MAX = 3


class RestartOrder(StrEnum):
    START_FIRST = "start-first"  # the next worker starts while the old one finishes its tasks
    STOP_FIRST = "stop-first"  # the next worker starts when the old one has ended


class RestartStrategy(Struct, frozen=True):
    """The order in which the workers of an instance replace each other, and the reason for it."""

    order: RestartOrder
    reason: str
    #: Whether the order is also kept when the instance moves to another branch. Two branches may
    #: share ports and locks.
    is_exclusive: bool = False


def restart_strategy(given: WorkerSpec, application: Application | None) -> RestartStrategy:
    """Return the strategy for the parameters that the user gave, without any defaults."""
    if given.restart_order is not None:
        # A later release may have more orders. It is safest to treat them as stop-first.
        is_exclusive = given.restart_order != RestartOrder.START_FIRST
        order = RestartOrder.STOP_FIRST if is_exclusive else RestartOrder.START_FIRST
        return RestartStrategy(order, "the parameter restart_order is set", is_exclusive)
    loaded = application or Application()
    if owning := [each for each in loaded.lifecycle_hooks if each not in loaded.harmless_hooks]:
        hooks = first_few(owning, HOOKS_NAMED_MAX)
        reason = f"a worker may own a port, a lock or a file through {hooks}"
        return RestartStrategy(RestartOrder.STOP_FIRST, reason, is_exclusive=True)
    if setting := _single_slot(given, loaded):
        reason = f"{setting} allows one task at a time"
        return RestartStrategy(RestartOrder.STOP_FIRST, reason, is_exclusive=True)
    if given.application_name is not None and application is None:
        return RestartStrategy(RestartOrder.START_FIRST, "the application is not loaded yet")
    if loaded.harmless_hooks:
        hooks = first_few(loaded.harmless_hooks, HOOKS_NAMED_MAX)
        return RestartStrategy(
            RestartOrder.START_FIRST, f"no port, lock or file is used in {hooks}"
        )
    reason = "the application has no handlers of worker signals and no boot steps"
    return RestartStrategy(RestartOrder.START_FIRST, reason)


def _single_slot(given: WorkerSpec, application: Application) -> str:
    """Return the setting that chooses one slot; empty if none does. A default is no choice."""
    if given.max_concurrency or given.min_concurrency:
        return "max_concurrency=1" if given.max_concurrency == 1 else ""
    limits = application.autoscale or (application.concurrency or 0,)
    return "the application's concurrency of 1" if max(limits) == 1 else ""
