"""The history of the whole cluster, collected from the journal of every branch."""

from __future__ import annotations

import logging
from collections.abc import Sequence
from dataclasses import dataclass

from cyme.errors import CymeError
from cyme.events.event import Cursor, Event, EventFilter, Page
from cyme.greenlets.gather import for_all
from cyme.models.cluster import Members
from cyme.models.records import BranchId

logger = logging.getLogger(__name__)

#: The most branches that are asked concurrently.
ASKED_AT_ONCE_MAX = 16

#: The events of a branch that does not answer within this many seconds are left out.
ANSWER_S_MAX = 3.0


@dataclass(frozen=True, slots=True)
class History:
    """Past events, the oldest first.

    Attributes:
        cursors: The cursor up to which each branch was searched, for those that answered.
    """

    events: tuple[Event, ...]
    cursors: dict[str, Cursor]


def ask_all(
    members: Members, here: str, found: Page, wanted: EventFilter, limit: int, *, timeout_s: float
) -> History:
    """Return the latest matching events, from ``found`` and from all reachable branches."""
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
    """Return events sorted by time, but keep each branch's events in that branch's order.

    Times alone are not enough, because clocks differ and may be set back.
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
    """Return the other branches that are present."""
    infos = (members.info(branch) for branch in members.ids() if branch != here)
    return [info.id for info in infos if info is not None and not info.is_absent]
