"""Remembers each workflow that has been a finding, until it goes on.

Its evidence does not last: other tasks take the place of its recent ones, failures of its name
become usual, and the failed member of a chord may succeed without the callback. None of these ends
the fault. Cyme cannot see that an application has sent the work anew, so it gives up after a day.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import NamedTuple

from cyme.models.latest import Latest
from cyme.values import replace
from cyme.watching.diagnosis.rules.findings import TASKS_MAX
from cyme.watching.diagnosis.rules.inputs import DueStep, Facts, UnrunTask
from cyme.watching.diagnosis.rules.not_run import breaks_workflow
from cyme.watching.diagnosis.rules.workflows import is_overdue
from cyme.watching.ledger.baselines import DAY_S
from cyme.watching.ledger.recent_tasks import RecentTasks


class _Stop(NamedTuple):
    sign: UnrunTask | DueStep
    at: float


class OpenWorkflows:
    """The stopped workflows of one broker, by the id whose next event shows that they go on."""

    def __init__(self) -> None:
        self._stops: Latest[str, _Stop] = Latest(TASKS_MAX)

    def added(self, facts: Facts, recents: RecentTasks, queues: Collection[str] | None) -> Facts:
        """Return the facts with the earlier stops of some queues, or of all."""
        for uuid, stop in list(self._stops.items()):
            if uuid not in recents.awaited or facts.age(stop.at) > DAY_S:
                del self._stops[uuid]
        for uuid, stop in _stops(facts):
            if uuid not in self._stops:
                self._stops[uuid] = stop
                recents.expect(uuid)
        tasks = {each.uuid: each for each in facts.not_run}
        steps = [each for each in facts.due_steps if each.uuid not in self._stops]
        for sign, at in self._stops.values():
            if isinstance(sign, UnrunTask):
                if queues is None or sign.queue in queues:
                    latest = tasks.get(sign.uuid) or replace(sign, at_s=facts.age(at))
                    tasks[sign.uuid] = replace(latest, is_open=True)
            elif queues is None:
                steps.append(replace(sign, due_s=facts.age(at), is_open=True))
        newest_first = sorted(tasks.values(), key=lambda each: each.at_s)
        return replace(facts, not_run=tuple(newest_first), due_steps=tuple(steps))


def _stops(facts: Facts) -> Iterator[tuple[str, _Stop]]:
    for task in (each for each in facts.not_run if breaks_workflow(facts, each)):
        first = task.followers[0]
        yield (first.is_callback and first.uuid) or task.uuid, _Stop(task, facts.now - task.at_s)
    for step in (each for each in facts.due_steps if each.uuid and is_overdue(facts, each)):
        yield step.uuid, _Stop(step, facts.now - step.due_s)
