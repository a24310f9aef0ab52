"""Failed tasks, grouped by their exception and the location in the code."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import Annotated

import msgspec

from cyme.api.history.task_filters import TaskFilterParameters, wanted_tasks
from cyme.api.history.task_links import links_of
from cyme.api.inputs import whole
from cyme.api.mutes import MuteReply
from cyme.api.operations import ApiRequest, Resource, operation
from cyme.api.replies import reply
from cyme.base.greenlets.cooperation import cooperatively
from cyme.models.releases import is_baseline
from cyme.models.tasks import TaskState
from cyme.values import replace
from cyme.watching.accounts.record import Account
from cyme.watching.listing.filters import CURED
from cyme.watching.mutes.rules import mark_of
from cyme.watching.tasks.failure_groups import FailureGroup, grouped, release_behind, trend_of
from cyme.watching.tasks.use_cases import SELECTED_MAX

#: A reply has at most this many groups.
GROUPS_MAX = 200


class FailureParameters(TaskFilterParameters, kw_only=True):
    """Which failed tasks are grouped; ``limit`` is how many of the newest."""

    limit: Annotated[int, whole(1, SELECTED_MAX)] = SELECTED_MAX


class FailureGroupReply(msgspec.Struct, frozen=True, kw_only=True):
    """Tasks that failed with one exception class at one ``place``, which viewers are not shown.

    ``example`` is the id of the latest task, and ``message`` is its exception. ``failure=<id>``
    selects the group's tasks in the task list and in a retry. ``new_in_release`` is the release
    that first raised the error; it is null unless earlier code is known to have run without it.
    ``new_in_label`` is the name that attached workers give to that release.

    ``trend`` counts its tasks in 24 equal steps of the reply's period. ``mark`` is the mute that
    marks it as handled. If it has failed again since, it has a mark but is not ``is_handled``.
    ``links`` are those of the latest task, for the period of the whole group.
    """

    id: str
    exception: str
    place: str | None
    count: int
    names: Sequence[str]
    apps: Sequence[str]
    first_at: datetime
    last_at: datetime
    example: str
    message: str
    new_in_release: int | None
    new_in_label: str | None
    releases: Sequence[str]
    trend: Sequence[int]
    mark: MuteReply | None
    is_handled: bool
    links: Mapping[str, str]


class FailuresReply(msgspec.Struct, frozen=True, kw_only=True):
    """The groups, the largest first; ``is_complete`` is false if a limit left tasks out.

    The trends cover the time from ``since`` to ``until``.
    """

    groups: Sequence[FailureGroupReply]
    is_complete: bool
    since: datetime
    until: datetime


class TaskFailuresResource(Resource):
    @operation("List failed tasks by cause", "GET /cluster/failures", takes=FailureParameters)
    def list_failures(self, req: ApiRequest) -> FailuresReply:
        """Group the failures that nobody has run again, by exception class and by location."""
        task_filter = wanted_tasks(req, self._service)
        task_filter = replace(task_filter, states=task_filter.states or (str(TaskState.FAILURE),))
        failed = list(self._service.task_reports.matching(replace(task_filter, is_brief=True)))
        still_open = list(self._service.task_reports.still_open(failed))
        groups = grouped(still_open, GROUPS_MAX + 1)
        hidden = {} if req.caller.sees_values else {"place": None}
        shown = groups[:GROUPS_MAX]
        apps = {app for each in shown for app in each.apps}
        released = filter(self._service.parts.records.releases_of, apps)
        records = self._service.account_reports.totals(released)
        until = task_filter.until or self._service.events.now()
        since = task_filter.since or min((each.at for each in still_open), default=until)
        by_id = {each.uuid: each for each in still_open}
        replies = [
            reply(
                FailureGroupReply,
                each,
                trend=trend_of(each, since, until),
                links=links_of(self._service, by_id[each.example], [each.first_at]),
                **self._origin(each, records),
                **self._handling(each, is_cured=task_filter.states == (CURED,)),
                **hidden,
            )
            for each in cooperatively(shown)
        ]
        is_complete = len(groups) <= GROUPS_MAX and len(failed) < task_filter.limit
        fields = {"groups": replies, "is_complete": is_complete, "since": since, "until": until}
        return reply(FailuresReply, fields)

    def _handling(self, group: FailureGroup, *, is_cured: bool) -> dict[str, object]:
        # Errors that a retry has cured share their id with the failures, which the mark is about.
        mark = None if is_cured else mark_of(group.id, group.apps, self._service.mutes.lasting())
        return {"mark": mark, "is_handled": mark is not None and group.last_at <= mark.changed_at}

    def _origin(self, group: FailureGroup, records: Sequence[Account]) -> dict[str, object]:
        number = release_behind(group, records)
        every = (it for app in group.apps for it in self._service.parts.records.releases_of(app))
        release = next((each for each in every if each.number == number), None)
        if release and is_baseline(release):
            number = release = None
        return {"new_in_release": number, "new_in_label": release.label if release else None}
