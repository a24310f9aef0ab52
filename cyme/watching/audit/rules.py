"""The entries of the audit record, and how a flood of requests becomes few of them.

Each *pool* has a bound of its own, so no number of refusals or reads removes a change, and no
caller without a token removes the change or the refusal of one who has a token.
"""

from __future__ import annotations

from collections import Counter
from enum import StrEnum
from typing import Final, NamedTuple

from msgspec import Struct

from cyme.models.latest import Latest

AUDIT_KEPT_S: Final = 90 * 86_400.0

#: Equal requests within this many seconds share an entry, unless they are changes.
FOLDED_S: Final = 3600.0
FOLDED_MAX: Final = 2_000

#: Stands for the differing values of requests that came too fast for an entry each.
VARIOUS: Final = "*"


class Kind(StrEnum):
    CHANGE = "change"
    REFUSAL = "refusal"
    SECRET_READ = "secret-read"  # noqa: S105 - no password
    SENT_TASK = "sent-task"


#: The pools of callers without a valid token: their refusals, and their changes on a branch that is
#: open to its own machine. Other pools are named by their kind.
STRANGERS: Final = "strangers"
LOCAL_CHANGES: Final = "local-changes"
KIND_OF_POOL: Final = {STRANGERS: Kind.REFUSAL, LOCAL_CHANGES: Kind.CHANGE}

#: The pool and the kind of entries that are no request, but a time whose entries may be lost.
GAPS: Final = "gap"

ENTRIES_MAX: Final[dict[str, int]] = {
    Kind.CHANGE: 100_000,
    Kind.SECRET_READ: 30_000,
    Kind.REFUSAL: 10_000,
    Kind.SENT_TASK: 10_000,
    STRANGERS: 10_000,
    LOCAL_CHANGES: 100_000,
    GAPS: 10_000,
}

#: Between two writes, a pool gets at most its size divided by this.
WRITES_TO_FILL: Final = 50


class Entry(NamedTuple):
    """One request, or ``requests`` equal ones from ``at`` to ``last_at``. New fields go last."""

    id: str
    pool: str
    kind: str
    at: float
    last_at: float
    requests: int = 1
    caller: str = ""
    role: str = ""
    address: str = ""
    branch: str = ""
    method: str = ""
    path: str = ""
    action: str = ""
    parameters: str = ""
    status: int = 0


class AuditFilter(Struct, frozen=True, kw_only=True):
    """None matches any request. ``before`` is the id of the last entry of the previous page."""

    kind: str | None = None
    caller: str | None = None
    text: str | None = None
    since: float | None = None
    until: float | None = None
    before: str | None = None
    limit: int = 100


def entry_id(at: float, chance: str) -> str:
    """Return an id. Ids sort by their times."""
    return f"{int(max(0.0, at) * 1e6):014x}{chance}"


def is_false_change(entry: Entry) -> bool:
    """Return whether a change is a request without a caller. Cyme 0.5 records such pings."""
    return entry.kind == Kind.CHANGE and bool(entry.method) and not entry.caller


def gap(since: float, until: float, chance: str) -> Entry:
    return Entry(entry_id(until, chance), GAPS, GAPS, since, until)


class Unwritten:
    """The entries that wait to be written."""

    def __init__(self) -> None:
        self.entries: dict[str, Entry] = {}
        self._new: Counter[str] = Counter()
        self._folded: Latest[Entry, Entry] = Latest(FOLDED_MAX)

    def add(self, entry: Entry) -> None:
        is_full = self._new[entry.pool] >= ENTRIES_MAX[entry.pool] // WRITES_TO_FILL
        if is_full and self._earlier(entry) is None:
            entry = entry._replace(
                address=VARIOUS, method=VARIOUS, path=VARIOUS, action="", parameters=""
            )
        if earlier := self._earlier(entry):
            entry = earlier._replace(last_at=entry.at, requests=earlier.requests + 1)
        else:
            self._new[entry.pool] += 1
        if is_full or entry.pool not in {Kind.CHANGE, GAPS}:
            self._folded[_likeness(entry)] = entry
        self.entries[entry.id] = entry

    def note_written(self, written: list[Entry]) -> None:
        self._new.clear()
        for entry in written:
            if self.entries.get(entry.id) is entry:
                del self.entries[entry.id]

    def _earlier(self, entry: Entry) -> Entry | None:
        earlier = self._folded.get(_likeness(entry))
        return earlier if earlier and 0 <= entry.at - earlier.at < FOLDED_S else None


def _likeness(entry: Entry) -> Entry:
    return entry._replace(id="", at=0.0, last_at=0.0, requests=0)
