"""The review: the mistakes that the traffic shows before they do harm."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime

import msgspec

from cyme.api.inputs import Name
from cyme.api.mutes import MuteReply
from cyme.api.operations import ApiRequest, Resource, operation
from cyme.api.replies import reply
from cyme.watching.mutes.rules import mutes_of_item


class ReviewParameters(msgspec.Struct, kw_only=True):
    """The app to review, with its brokers; by default all apps."""

    app: Name | None = None


class ReviewItemReply(msgspec.Struct, frozen=True, kw_only=True):
    """A mistake, what shows it, how near its harm is, and the line that cures it.

    ``check``, ``app`` and ``subject`` name it, also for a mute. ``advice`` says where the ``cure``
    belongs. If Cyme lacks the facts for a line that works, ``cure`` is empty and ``advice``
    describes it.
    """

    check: str
    app: str
    subject: str
    reason: str
    evidence: Sequence[str]
    distance: str
    cure: str
    advice: str
    is_certain: bool
    mutes: Sequence[MuteReply]


class PassedCheckReply(msgspec.Struct, frozen=True, kw_only=True):
    """A check that has found nothing."""

    check: str
    text: str


class UnknownCheckReply(msgspec.Struct, frozen=True, kw_only=True):
    """Why a check cannot tell. An empty ``check`` stands for all checks of a broker."""

    check: str
    why: str


class ReviewReply(msgspec.Struct, frozen=True, kw_only=True):
    """The review. Each item is ``open`` or ``muted``. The one with the greatest harm is first."""

    open: Sequence[ReviewItemReply]
    muted: Sequence[ReviewItemReply]
    passed: Sequence[PassedCheckReply]
    unknown: Sequence[UnknownCheckReply]
    as_of: datetime


class ReviewResource(Resource):
    @operation("Review the applications", "GET /cluster/review", takes=ReviewParameters)
    def show_review(self, req: ApiRequest) -> ReviewReply:
        """Name the mistakes that the traffic of the last week shows, before they do harm."""
        review = self._service.reviews.review(req.given.get("app"))
        mutes = self._service.mutes.lasting()
        items = [reply(ReviewItemReply, it, mutes=mutes_of_item(it, mutes)) for it in review.items]
        return reply(
            ReviewReply,
            review,
            open=[each for each in items if not each.mutes],
            muted=[each for each in items if each.mutes],
            as_of=self._service.parts.clock.wall(),
        )
