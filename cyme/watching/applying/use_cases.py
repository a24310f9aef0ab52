"""Compares the records with the fleet file that this branch has applied. No broker is asked."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from cyme.controller.use_cases import Context, UseCases
from cyme.models.limits import TaskLimit
from cyme.models.policies import policy_name, value_of
from cyme.models.records import Schedule
from cyme.store.scaling import pause_of
from cyme.watching.applying.declarations import Declarations
from cyme.watching.applying.entries import Entry, EntryKey, EntryKind, FileNote, NoteCause
from cyme.watching.schedules.rules.timetable import recurrence

NOTES_MAX: Final = 100


class AppliedFile(UseCases):
    def __init__(self, context: Context, declarations: Declarations) -> None:
        super().__init__(context)
        self._declarations = declarations
        self._file = ""
        self._entries: Mapping[EntryKey, Entry] = {}
        self._dropped: Sequence[EntryKey] = ()
        self._troubles: dict[NoteCause, str] = {}

    def note_applied(
        self, file: str, entries: Mapping[EntryKey, Entry], dropped: Sequence[EntryKey]
    ) -> None:
        """Note the entries of the file, and those that it once declared and now lacks."""
        self._file = file
        self._entries = entries
        self._dropped = dropped

    def note_trouble(self, cause: NoteCause, text: str) -> None:
        """Note what is wrong with the whole file; an empty text if that is over."""
        self._troubles[cause] = text

    def troubles(self) -> list[FileNote]:
        return [FileNote(cause=cause, text=text) for cause, text in self._troubles.items() if text]

    def differences(self, app: str | None = None) -> list[FileNote]:
        """Return how the entries of an app, or of all apps, differ from the file."""
        notes = [each for each in self._differences() if app in {None, each.app}]
        return notes[:NOTES_MAX]

    def _differences(self) -> Iterator[FileNote]:
        for key in self._dropped:
            if self._declarations.is_in_effect(key):
                yield _note(NoteCause.NO_LONGER_DECLARED, key, self._of_dropped(key))
        for key, entry in self._entries.items():
            if text := self._changed_by_hand(key, entry):
                yield _note(NoteCause.CHANGED_BY_HAND, key, text)

    def _of_dropped(self, key: EntryKey) -> str:
        return (
            f"{_subject(key)} still exists, but {self._file} no longer declares it. Remove it with "
            f"'cyme delete {key.kind} {key.name} -a {key.app}', or start with --prune."
        )

    def _changed_by_hand(self, key: EntryKey, entry: Entry) -> str:
        if key.kind is EntryKind.LIMIT:
            return self._of_limit(key, entry)
        is_paused = self._is_paused(key)
        if is_paused is None or is_paused == entry.is_paused:
            return ""
        if is_paused:
            return f"{_subject(key)} was paused by hand; {self._file} does not pause it."
        return f"{_subject(key)} was resumed by hand; {self._file} pauses it."

    def _of_limit(self, key: EntryKey, entry: Entry) -> str:
        record = self._records.policy(key.app, policy_name(EntryKind.LIMIT.value, key.name))
        limit = None if record is None else value_of(record, TaskLimit)
        if limit is None or str(limit) == entry.limit:
            return ""
        change = "deleted" if limit.is_removed else f"set to {limit}"
        return f"{_subject(key)} was {change} by hand; {self._file} has {entry.limit}."

    def _is_paused(self, key: EntryKey) -> bool | None:
        """Return None if the entry is gone, or its time has passed."""
        app = self._records.app(key.app)
        now = self._clock.wall()
        if app is None:
            return None
        if key.kind is EntryKind.QUEUE:
            return key.name in app.paused_queues
        if key.kind is EntryKind.SCALING:
            return pause_of(self._records, key.app, now) is not None
        schedule = self._records.schedule(key.app, key.name)
        if schedule is None or _is_over(schedule, now):
            return None
        return not schedule.is_enabled


def _is_over(schedule: Schedule, now: float) -> bool:
    """Return whether the time of a single run has passed. A start pauses such a schedule."""
    return schedule.at is not None and recurrence(schedule).after(now) is None


def _subject(key: EntryKey) -> str:
    if key.kind is EntryKind.SCALING:
        return f"The scaling of {key.app}"
    return f"The {key.kind} {key.name!r} of {key.app}"


def _note(cause: NoteCause, key: EntryKey, text: str) -> FileNote:
    return FileNote(cause=cause, text=text, app=key.app, kind=key.kind.value, name=key.name)
