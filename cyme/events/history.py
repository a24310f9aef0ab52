"""The past of the whole cluster: every branch is asked for what it remembers."""

from __future__ import annotations

import logging
from collections.abc import Sequence

from cyme.errors import CymeError
from cyme.events.event import Cursor, Event, EventFilter, Page
from cyme.greenlets.gather import for_all
from cyme.lazy_dataclasses import dataclass
from cyme.models.cluster import Members
from cyme.models.records import BranchId

logger = logging.getLogger(__name__)

#: So many branches are asked at a time.
ASKED_AT_ONCE_MAX = 16

#: A branch has so long to answer; what it knows is left out else.
ANSWER_S_MAX = 3.0


@dataclass(frozen=True, slots=True)
class History:
    """What happened, the oldest event first.

    Attributes:
        cursors: How far each branch was looked at, for those that answered.
    """

    events: tuple[Event, ...]
    cursors: dict[str, Cursor]


def ask_all(
    members: Members, here: str, found: Page, wanted: EventFilter, limit: int, *, timeout_s: float
) -> History:
    """Return the latest events that are wanted: those found here and of all that can be asked."""
    pages: dict[str, Page] = {here: found}

    def ask(branch: BranchId) -> None:
        try:
            page = members.forward(
                branch,
                "find_events_here",
                {"wanted": wanted, "limit": limit},
                timeout_s=min(timeout_s, ANSWER_S_MAX),
            )
        except CymeError as exc:
            logger.info("the events of branch %s are left out: %s", branch, exc.detail)
            return
        assert isinstance(page, Page)
        pages[branch] = page

    others = others_present(members, here)
    for_all(others, ask, at_once_max=ASKED_AT_ONCE_MAX, timeout_s=timeout_s)
    # A branch of version 0.1.0 ignores ``until``.
    events = in_order(
        [each for page in pages.values() for each in page.events if wanted.wants(each)]
    )
    return History(
        tuple(events[-limit:] if limit else ()),
        {branch: page.cursor for branch, page in pages.items()},
    )


def in_order(events: Sequence[Event]) -> list[Event]:
    """Return events the oldest first; those of one branch stay in the order in which it has them.

    Clocks differ, and one may have been set back, so times alone would not do for that.
    """
    latest: dict[str, float] = {}
    keyed: list[tuple[float, str, Cursor, Event]] = []
    for event in sorted(events, key=lambda each: (each.branch, each.cursor)):
        moment = max(event.at, latest.get(event.branch, event.at))
        latest[event.branch] = moment
        keyed.append((moment, event.branch, event.cursor, event))
    keyed.sort(key=lambda each: each[:3])
    return [event for *_, event in keyed]


def others_present(members: Members, here: str) -> list[BranchId]:
    """Return the other branches that can be asked."""
    infos = (members.info(branch) for branch in members.ids() if branch != here)
    return [info.id for info in infos if info is not None and not info.is_absent]
