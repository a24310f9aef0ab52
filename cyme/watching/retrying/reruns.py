"""Reads and writes which failures were run again. ``cyme.watching.attempts.reruns`` has why."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from cyme.values import replace
from cyme.watching.attempts.attempt import Attempt
from cyme.watching.attempts.reruns import Standing, note_on, standing_of, withdrawn
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.collecting.monitor import TaskMonitor
from cyme.watching.tasks.use_cases import FIND_S, FOUND_AT_A_TIME, TaskReports


class Known(NamedTuple):
    """What the histories say about some tasks. ``is_whole`` if each could be read."""

    tasks: Mapping[str, TaskSnapshot]
    notes: Mapping[str, Sequence[Attempt]]
    is_whole: bool

    def rerun_of(
        self, uuid: str, kept_at: float | None = None, *, is_atomic: bool = False
    ) -> tuple[Standing, Attempt | None]:
        """Return whether a kept message, or else a task's latest failure, was run again."""
        note = note_on(self.notes.get(uuid, ()), self.tasks.get(uuid), kept_at)
        successor = None if note is None else self.tasks.get(note.next_uuid or uuid)
        is_kept = kept_at is not None
        return standing_of(note, successor, is_kept=is_kept, is_atomic=is_atomic), note


class Reruns:
    def __init__(self, task_reports: TaskReports, telemetry: TaskMonitor) -> None:
        self._task_reports = task_reports
        self._telemetry = telemetry

    def look_up(self, uuids: Sequence[str], at_hand: Mapping[str, TaskSnapshot]) -> Known:
        """Return what is known of some tasks. Those ``at_hand`` are not read again."""
        notes, is_whole = self._task_reports.operators_notes(uuids)
        tasks = {uuid: at_hand[uuid] for uuid in uuids if uuid in at_hand}
        others = [uuid for uuid in uuids if uuid not in tasks]
        for of_task in notes.values():
            others += [it.next_uuid for it in of_task if it.next_uuid and it.is_unconfirmed]
        if others:
            tasks |= self._task_reports.snapshots(others, timeout_s=FIND_S)
        return Known(tasks, notes, is_whole)

    def closing_notes(self, uuids: Sequence[str]) -> list[Attempt]:
        """Return the notes of those tasks that were run again, and have not failed since."""
        closing = []
        for at in range(0, len(uuids), FOUND_AT_A_TIME):
            notes, _ = self._task_reports.operators_notes(uuids[at : at + FOUND_AT_A_TIME])
            tasks = self._task_reports.snapshots(list(notes), timeout_s=FIND_S) if notes else {}
            for uuid, own in notes.items():
                note = note_on(own, tasks.get(uuid))
                if note is not None and not note.is_unconfirmed:
                    closing.append(note)
        return closing

    def claim(self, notes: Sequence[Attempt]) -> bool:
        """Write the notes of tasks that are about to be sent, and return whether that worked."""
        return self._telemetry.history.write_notes(notes)

    def confirm(self, note: Attempt) -> None:
        self._telemetry.history.add_notes([replace(note, is_unconfirmed=False)])
        for ledger in self._telemetry.collecting.ledgers().values() if note.next_uuid else ():
            if task := ledger.recents.find(note.uuid):
                ledger.outcomes.note_sent_anew(task)  # so that no finding advises it again

    def withdraw(self, note: Attempt) -> None:
        self._telemetry.history.add_notes([withdrawn(note)])

    def flush(self) -> None:
        """Write all that was confirmed or withdrawn, so that a restart leaves no doubt."""
        self._telemetry.history.write_notes(())

    def set_waiting(self, note: Attempt, *, is_waiting: bool) -> None:
        """Show a task that keeps its id as waiting again, or take that back."""
        if note.next_uuid is None:
            for ledger in self._telemetry.collecting.ledgers().values():
                ledger.recents.set_resent(note.uuid, note.next_at if is_waiting else None)
