"""Finds the periodic tasks that nobody would send after a release."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from msgspec import Struct

from cyme.models.application import Application
from cyme.models.records import App, Schedule
from cyme.watching.schedules.rules.beat_entries import names_of
from cyme.worker_protocol.built_in_tasks import is_built_in


class UnsentEntry(Struct, frozen=True, kw_only=True):
    """An entry of ``beat_schedule`` that Cyme will not send."""

    name: str
    why: str
    is_dropped: bool = False  # whether Cyme sends it now, and the new code still asks for it
    is_removed: bool = False  # whether only the earlier code has it


def unsent_entries(
    app: App, old: Application, new: Application, schedules: Iterable[Schedule]
) -> Iterator[UnsentEntry]:
    if new.beat_entries is None:
        return
    refusals = dict(new.beat_entries)
    if not app.follows_beat:
        # An application that had entries before has its own beat, or its owner knows of them.
        why = f"it needs a beat, or 'cyme take-over {app.name}'"
        if old.beat_entries == ():
            yield from (UnsentEntry(name=entry, why=why) for entry in refusals)
        yield from (_removed(name) for name, _ in old.beat_entries or () if name not in refusals)
        return
    names = names_of(list(refusals))
    sent = {each.name: each for each in schedules if each.source and each.is_enabled}
    for entry, why in refusals.items():
        if why:
            yield UnsentEntry(name=entry, why=why, is_dropped=names[entry] in sent)
    for name in sorted(sent.keys() - names.values()):
        # A row of django-celery-beat outlasts its entry, and Celery adds its own cleanup.
        if sent[name].source == "application" and not is_built_in(sent[name].task):
            yield _removed(name)


def doubt_about_removed(name: str) -> str:
    return f"the new code no longer has the periodic task {name}"


def _removed(name: str) -> UnsentEntry:
    return UnsentEntry(name=name, why="the new code no longer has it", is_removed=True)
