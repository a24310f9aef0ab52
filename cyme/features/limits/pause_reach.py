"""Finds the instances that ignore the pause of a task, because they run an earlier Cyme.

A watch knows its workers from its surveys (``AppLimits.warning``). An instance has to be asked.
"""

from __future__ import annotations

from typing import Final

from cyme.brokers.surveys import WorkerSurveys
from cyme.controller.statuses import InstanceStatuses
from cyme.controller.use_cases import Context, UseCases
from cyme.controller.workers import ASKABLE
from cyme.errors import CymeError
from cyme.models.limit_warnings import too_early_for_pauses
from cyme.models.limits import TaskLimit
from cyme.peers.remote import remote
from cyme.text.words import does, listed

#: The time for the whole question, and the part of it in which workers answer. In seconds.
REACH_TIMEOUT_S: Final = 4.0
ANSWER_S: Final = 1.5


class PauseReach(UseCases):
    def __init__(
        self, context: Context, statuses: InstanceStatuses, surveys: WorkerSurveys
    ) -> None:
        super().__init__(context)
        self._statuses = statuses
        self._surveys = surveys

    def warning(self, app: str, limit: TaskLimit) -> str:
        """Return who ignores a pause that was just stored; empty if nobody is known to."""
        earlier = sorted(each.id for each in self._peers.counted() if not each.pauses_tasks)
        if earlier:
            return (
                f"{does(earlier, 'run')} an earlier Cyme, so workers may ignore the pause. "
                "Upgrade all branches."
            )
        # A worker of any release obeys the zero that its branch writes for a whole task.
        if limit.is_paused or not self._records.instances_of(app):
            return ""
        broker = self._find.broker_of(self._find.app(app))
        try:
            ask = self.pause_reach_here
            return self._leaders.ask(broker, ask, app=app, timeout_s=REACH_TIMEOUT_S)
        except CymeError as exc:
            return f"Cyme cannot tell whether all workers follow the pause. {exc.detail}"

    @remote(writes=False)
    def pause_reach_here(self, app: str, *, timeout_s: float) -> str:
        broker = self._find.broker_of(self._find.app(app))
        nodes = [
            each.node
            for each in self._records.instances_of(app)
            if self._statuses.of(each).status.state in ASKABLE
            if self._find.broker_of(each) == broker
        ]
        if not nodes:
            return ""
        profiles = self._surveys.profiles(broker, nodes, timeout_s=min(ANSWER_S, timeout_s))
        too_early = (node for node, it in profiles.items() if not it.announcement.pauses_tasks)
        sentences = too_early_for_pauses(sorted(too_early))
        if silent := sorted(set(nodes) - profiles.keys()):
            sentences.append(f"Cyme could not ask {listed(silent)} about the pause.")
        return " ".join(sentences)
