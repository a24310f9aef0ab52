"""Writes the history of an app's pauses, which ``cyme.store.pauses`` describes."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from cyme.controller.queues import QUEUES_PAUSED_MAX
from cyme.controller.use_cases import UseCases
from cyme.models.access import Caller
from cyme.models.policies import policy_name
from cyme.models.records import App, Policy, QueueName, Record
from cyme.store.pauses import QUEUE_PAUSE, QueuePause, Taking, stored_pauses
from cyme.values import replace
from cyme.worker_protocol.stored_rules.documents import STORED_PAUSES_MAX

WRITE_TIMEOUT_S: Final = 10.0


class StoredPauses(UseCases):
    def is_behind(self, app: App) -> bool:
        """Return whether a queue was paused or resumed, and the history does not have that yet."""
        return bool(self._changes(app))

    def current(self, name: str) -> dict[str, QueuePause]:
        """Bring the history of an app up to date, and return it."""
        app = self._records.app(name)
        if app is not None and self.is_behind(app) and self._can_write():
            deadline = self._deadlines.after(WRITE_TIMEOUT_S)
            with self._writes.holding_app(name, deadline, alone=True):
                app = self._find.app(name)
                policies = [self._policy(app, each) for each in self._changes(app)]
                if policies:
                    self._writes.commit([*policies, *self._forgotten(name)], deadline)
        return stored_pauses(self._records, name)

    def take_over(self, name: str, pause: QueuePause, *, caller: Caller) -> None:
        """Apply what another branch has stored, unless this one has a later change."""
        deadline = self._deadlines.after(WRITE_TIMEOUT_S)
        with self._writes.holding_app(name, deadline, alone=True):
            app = self._find.app(name)
            own = stored_pauses(self._records, name).get(pause.queue)
            if self.is_behind(app) or (own and (own.at, own.revision) > (pause.at, pause.revision)):
                return
            queues = {each for each in app.paused_queues if each != pause.queue}
            if pause.is_paused:
                queues.add(QueueName(pause.queue))
            if len(queues) > QUEUES_PAUSED_MAX:
                return
            changed: list[Record] = [self._policy(app, pause)]
            is_switched = queues != set(app.paused_queues)
            if is_switched:
                changed.append(self._writes.next_version(app, paused_queues=tuple(sorted(queues))))
            self._writes.commit(changed, deadline)
        if is_switched:
            verb = "paused" if pause.is_paused else "resumed"
            action = f"queue {pause.queue!r} {verb}"
            self._writes.record(f"queue.{verb}", caller, action, app=name, queue=pause.queue)

    def note_taken(self, name: str, queue: str, taken: Mapping[str, Taking]) -> None:
        """Store the workers that must get a queue back."""
        deadline = self._deadlines.after(WRITE_TIMEOUT_S)
        with self._writes.holding_app(name, deadline, alone=True):
            pause = stored_pauses(self._records, name).get(queue)
            if pause is not None and pause.taken != taken:
                changed = replace(pause, taken=taken, revision=pause.revision + 1)
                self._writes.commit([self._policy(self._find.app(name), changed)], deadline)

    def _changes(self, app: App) -> list[QueuePause]:
        pauses = stored_pauses(self._records, app.name)
        noted = {queue for queue, pause in pauses.items() if pause.is_paused}
        changes = []
        for queue in sorted(noted.symmetric_difference(app.paused_queues)):
            before = pauses.get(queue) or QueuePause(queue=queue, is_paused=False, at=0)
            at = max(round(app.updated_at * 1000), before.at + 1)  # it wins with a slow clock too
            changes.append(replace(before, is_paused=queue not in noted, at=at))
        return changes

    def _forgotten(self, name: str) -> list[Policy]:
        """Return tombstones for the oldest resumes that the broker's copy has no room for."""
        pauses = stored_pauses(self._records, name).values()
        resumes = [each for each in pauses if not each.is_paused and not each.taken]
        resumes.sort(key=lambda each: each.at, reverse=True)
        paused = self._find.app(name).paused_queues
        oldest = resumes[STORED_PAUSES_MAX - QUEUES_PAUSED_MAX :]
        names = [
            policy_name(QUEUE_PAUSE, each.queue) for each in oldest if each.queue not in paused
        ]
        records = [self._records.policy(name, each) for each in names]
        return [self._writes.tombstone(each) for each in records if each is not None]

    def _policy(self, app: App, pause: QueuePause) -> Policy:
        return self._writes.policy_with(app, policy_name(QUEUE_PAUSE, pause.queue), pause)
