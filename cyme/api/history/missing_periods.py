"""The periods that the task history lacks, or would lack without this branch."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from datetime import datetime

from msgspec import Struct

from cyme.api.inputs import Since, Texts, moment_meant
from cyme.api.operations import ApiRequest, Resource, operation
from cyme.api.replies import reply
from cyme.api.service.service import Service
from cyme.models.records import BranchId
from cyme.watching.history.missing_periods import Span
from cyme.watching.listing.filters import TaskFilter

#: The header of a reply that is a plain list. It has the latest periods as ``SINCE/UNTIL;REASON``.
MISSING_HEADER = "Cyme-Missing-Periods"
_IN_HEADER_MAX = 10


class MissingPeriodParameters(Struct, kw_only=True):
    """A time, by default that for which tasks are kept, and the apps whose brokers count."""

    app: Texts | None = None
    since: Since | None = None
    until: Since | None = None


class MissingPeriodReply(Struct, frozen=True, kw_only=True):
    """A period whose entries may be missing. ``detail`` has the ``reason`` as a clause."""

    since: datetime
    until: datetime
    reason: str
    detail: str


class MissingPeriodsReply(Struct, frozen=True):
    """The periods that lists, counts, charts, rankings and workflows lack, the oldest first."""

    missing_periods: Sequence[MissingPeriodReply]


class UncopiedReply(Struct, frozen=True):
    """How many ``volumes`` of the history only this branch has, and how many it is ``sending``."""

    volumes: int
    sending: int


class MissingPeriodsResource(Resource):
    @operation("Count the parts of the history without a copy", "GET /cluster/tasks/uncopied")
    def count_uncopied(self, req: ApiRequest) -> UncopiedReply:
        uncopied = self._service.telemetry.copies.uncopied()
        return UncopiedReply(len(uncopied), sum(uncopied.values()))

    @operation(
        "List the periods that the task history lacks",
        "GET /cluster/tasks/missing",
        takes=MissingPeriodParameters,
    )
    def list_missing_periods(self, req: ApiRequest) -> MissingPeriodsReply:
        now = self._service.events.now()
        since, until = (moment_meant(req.given.get(each), now) for each in ("since", "until"))
        periods = self._service.missing_periods.of_tasks(since, until, req.given.get("app") or None)
        return MissingPeriodsReply(period_replies(periods))


def period_replies(periods: Sequence[Span]) -> list[MissingPeriodReply]:
    return [reply(MissingPeriodReply, each, reason=str(each.reason)) for each in periods]


def note_missing_periods(
    req: ApiRequest, service: Service, wanted: TaskFilter, *, without: Collection[BranchId] = ()
) -> None:
    """Name the periods that a list lacks, also those of the branches that it was made without."""
    periods = service.missing_periods.of_tasks(
        wanted.since, wanted.until, wanted.apps, without=without
    )
    if latest := period_replies(periods[-_IN_HEADER_MAX:]):
        words = (f"{it.since.isoformat()}/{it.until.isoformat()};{it.reason}" for it in latest)
        req.resp.set_header(MISSING_HEADER, ", ".join(words))
