"""Reads the stacks of the tasks that block a queue, to learn what they wait for."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import Final, NamedTuple

from cyme.base.greenlets.gather import for_all
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import CymeError
from cyme.models.access import Caller, Role
from cyme.models.inspection import HeldTask
from cyme.models.latest import Latest
from cyme.models.stacks import Thread
from cyme.watching.diagnosis.rules.case import LASTING_S, Case
from cyme.watching.diagnosis.rules.inputs import (
    Facts,
    WorkerFacts,
)
from cyme.watching.running_tasks.use_cases import RunningTasks

#: Stacks that one diagnosis reads, how long a result is cached in seconds, and the cache's size.
STACKS_MAX: Final = 2
STACK_KEPT_S: Final = 120.0
STACKS_KEPT_MAX: Final = 20

#: The caller that reads stacks. The diagnosis only uses what a task waits for.
_DIAGNOSIS: Final = Caller(Role.OPERATOR, "diagnosis")


class _Stack(NamedTuple):
    """The threads of a task, and until when they are used, in monotonic seconds."""

    expires_at: float
    threads: Sequence[Thread]


class StackFactFinder(UseCases):
    def __init__(self, context: Context, running_tasks: RunningTasks) -> None:
        super().__init__(context)
        self._running_tasks = running_tasks
        self._stacks: Latest[str, _Stack] = Latest(STACKS_KEPT_MAX)

    def stacks(self, facts: Facts, timeout_s: float) -> dict[str, Sequence[Thread]]:
        """Return the stacks of some running tasks that block a queue, by their ids."""
        suspects = _suspects(facts)
        now = self._clock.monotonic()
        stacks = self._stacks
        unread = [uuid for uuid in suspects if uuid not in stacks or stacks[uuid].expires_at < now]

        def read(uuid: str) -> None:
            worker, task = suspects[uuid]
            threads = self._threads(worker.instance, uuid, timeout_s)
            # A young task may soon wait for something else.
            kept_s = min(STACK_KEPT_S, facts.age(task.began_at))
            stacks[uuid] = _Stack(now + kept_s, threads)

        for_all(unread[:STACKS_MAX], read, timeout_s=timeout_s)
        return {uuid: stacks[uuid].threads for uuid in suspects if uuid in stacks}

    def _threads(self, instance: str, uuid: str, timeout_s: float) -> Sequence[Thread]:
        with suppress(CymeError):  # the system may forbid reading stacks
            stack = self._owners.ask(
                self._find.instance(instance),
                self._running_tasks.stack_here,
                uuid=uuid,
                instance=instance,
                caller=_DIAGNOSIS,
                timeout_s=timeout_s,
            )
            return stack.threads
        return ()


def _suspects(facts: Facts) -> dict[str, tuple[WorkerFacts, HeldTask]]:
    """Return some of the long tasks that fill all slots of a queue in which tasks wait."""
    suspects: dict[str, tuple[WorkerFacts, HeldTask]] = {}
    for queue in facts.queues:
        case = Case.of(facts, queue)
        running = [(each, task) for each in case.consuming for task in each.active]
        is_full = all(each.is_busy for each in case.consuming)
        is_old = all(facts.age(task.began_at) >= LASTING_S for _, task in running)
        if case.waiting and is_full and is_old:
            # An attached worker signals its task for a stack, so only a user may ask for that.
            own = [(each, task) for each, task in running if each.model.is_supervised]
            suspects |= {task.uuid: (each, task) for each, task in own[:STACKS_MAX]}
    return suspects
