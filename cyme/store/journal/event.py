"""Events: every decision and every change of state, with its reason.

Laws:

* Cursors order the events of a branch totally, across all its lives.
* An id identifies one event permanently, on every branch. A client that presents it receives the
  later events.
* A branch's events about the state of another branch are its *view*. Each branch has its own view,
  and does not copy those of others.
"""

from __future__ import annotations

from collections.abc import Mapping

from msgspec import Struct, field

#: The prefix of the kinds of events about branches.
_OF_BRANCHES = "branch."

#: The prefix of the kinds of Celery's task events.
_OF_TASKS = "task."

#: The maximum length of an event's id, which is a branch's name and three numbers.
ID_CHARS_MAX = 256

_ID_PARTS = 4


class Cursor(Struct, frozen=True, order=True):
    """A position in the events of one branch; the events up to it have been seen.

    Attributes:
        life: The life of the branch. It grows with every start.
    """

    life: int = 0
    seq: int = 0


class Event(Struct, frozen=True, kw_only=True):
    """Something that happened.

    Attributes:
        seq: Grows by one with every event of its branch, from 1.
        kind: What happened, as ``noun.action``: ``instance.restarted``, ``broker.lost``.
        branch: The branch that recorded it; empty if no other branch will see it.
        life: The life of that branch; 0 for task events.
        data: Further facts, JSON types; never a secret.
    """

    seq: int
    at: float
    kind: str
    reason: str
    app: str | None = None
    instance: str | None = None
    branch: str = ""
    life: int = 0
    data: Mapping[str, object] = field(default_factory=dict)

    @property
    def cursor(self) -> Cursor:
        return Cursor(self.life, self.seq)

    @property
    def id(self) -> str:
        """An opaque id, which clients pass back unchanged."""
        return f"{self.branch}.{self.life:x}.{self.seq:x}.{int(self.at * 1000):x}"

    @property
    def is_view(self) -> bool:
        """Whether it is its branch's view of the branch that ``data`` names."""
        return self.kind.startswith(_OF_BRANCHES) and "branch" in self.data

    @property
    def is_of_task(self) -> bool:
        """Whether it is a worker's task event. Such events are not stored."""
        return self.kind.startswith(_OF_TASKS)


class EventId(Struct, frozen=True):
    """The parts of an event's id."""

    branch: str
    cursor: Cursor
    at: float


def parse_event_id(text: str) -> EventId | None:
    """Parse an event's id; return None if it is invalid."""
    parts = text.rsplit(".", _ID_PARTS - 1)
    if len(text) > ID_CHARS_MAX or not text.isascii() or len(parts) != _ID_PARTS:
        return None
    branch, *numbers = parts
    try:
        life, seq, at_ms = (int(number, 16) for number in numbers)
    except ValueError:
        return None
    return EventId(branch, Cursor(life, seq), at_ms / 1000)


class Page(Struct, frozen=True):
    """Some events of one branch, the oldest first, and the cursor to continue from.

    Attributes:
        cursor: The events after it have not been read.
    """

    events: tuple[Event, ...]
    cursor: Cursor


class EventFilter(Struct, frozen=True, kw_only=True):
    """Selects events. An empty field matches all events.

    Attributes:
        branches: The branches that recorded the events, or that the events name.
        kinds: The kinds of the events. A kind that ends with ``.*`` matches by prefix.
    """

    apps: tuple[str, ...] = ()
    instances: tuple[str, ...] = ()
    branches: tuple[str, ...] = ()
    kinds: tuple[str, ...] = ()
    since: float | None = None
    until: float | None = None

    def wants(self, event: Event) -> bool:
        if self.apps and event.app not in self.apps:
            return False
        if self.instances and event.instance not in self.instances:
            return False
        is_late = self.until is not None and event.at >= self.until
        if is_late or (self.since is not None and event.at < self.since):
            return False
        named = (event.branch, event.data.get("branch"))
        if self.branches and not any(each in self.branches for each in named):
            return False
        return not self.kinds or any(
            event.kind.startswith(each[:-1]) if each.endswith(".*") else event.kind == each
            for each in self.kinds
        )
