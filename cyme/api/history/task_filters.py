"""The parameters that choose tasks, and the filter that they stand for."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Annotated, Any

import msgspec

from cyme.api.history.task_fields import (
    chosen_values,
)
from cyme.api.inputs import Flag, Since, Text, Texts, moment_meant, whole
from cyme.api.operations import ApiRequest
from cyme.api.scopes.queue_apps import QueueApps
from cyme.api.service.service import Service
from cyme.base.text.words import listed
from cyme.errors import InvalidRequest
from cyme.values import replace
from cyme.watching.listing.filters import (
    CURED,
    LIMIT_MAX,
    SCHEDULED,
    TaskFilter,
    only_scheduled,
    state_of,
)

#: The header of a search that has not covered all arguments. It has the reason, as a sentence.
ARGUMENTS_HEADER = "Cyme-Arguments-Note"

Cursor = Annotated[int, msgspec.Meta(ge=0, description="the cursor from the link to the next page")]


class TaskFilterParameters(msgspec.Struct, kw_only=True):
    """Filters for tasks. A task must match all of them.

    ``since`` and ``until`` apply to the task's latest event. With ``arguments``, an operator's
    ``q`` also searches the recorded arguments and results. That is the default for reading tasks.
    A retry or a cancel must ask for it. ``deep`` is another name for ``arguments``. ``hide`` leaves
    the tasks of some names out of a list.
    """

    app: Texts | None = None
    instance: Texts | None = None
    queue: Texts | None = None
    state: Texts | None = None
    name: Texts | None = None
    hide: Texts | None = None
    worker: Texts | None = None
    release: Texts | None = None
    group: Text | None = None
    since: Since | None = None
    until: Since | None = None
    q: Text | None = None
    arguments: Flag | None = None
    deep: Flag | None = None
    cursor: Cursor | None = None
    limit: Annotated[int, whole(1, LIMIT_MAX)] = 50


class ChosenTaskParameters(TaskFilterParameters, kw_only=True):
    """Filters for tasks, including a ``failure`` from ``GET /cluster/failures/``."""

    failure: Text | None = None


class ArgumentSearchReply(msgspec.Struct, frozen=True, kw_only=True):
    """What the caller's search for an argument cannot find. ``note`` explains it, or is null.

    ``unrecorded_apps`` have tasks whose arguments are not stored, for lack of ``show_arguments``.
    ``cut_note`` names the tasks whose arguments are stored in part, and ``waiting_note`` the queues
    whose messages no list searches.
    """

    may_search: bool
    unrecorded_apps: Sequence[str]
    note: str | None
    cut_note: str | None = None
    waiting_note: str | None = None


def wanted_tasks(req: ApiRequest, service: Service) -> TaskFilter:
    """Return the filter of a request. Viewers cannot search arguments: a match reveals them."""
    selection = task_filter(req.given, service.events.now())
    apps = QueueApps(service, req).of_tasks(selection.apps, selection.queues)
    selection = replace(selection, apps=apps)
    of_lists = selection.due_after is not None or selection.states == (CURED,)
    is_list = req.method in {"GET", "HEAD"}
    if of_lists and not is_list:
        word = "scheduled" if selection.due_after else "cured"
        raise InvalidRequest.of("state", f"{word} only filters lists; name the tasks by their ids")
    if selection.hidden and not is_list:
        raise InvalidRequest.of("hide", "only filters lists; choose the tasks by their name")
    return with_arguments(selection, req, service, is_list=is_list)


def with_arguments(
    selection: TaskFilter, req: ApiRequest, service: Service, *, is_list: bool = True
) -> TaskFilter:
    """Return a filter that also searches the arguments, if the request may and wants to."""
    if not selection.text:
        return selection
    selection = replace(selection, is_wide=is_list)
    is_asked = req.given.get("arguments")
    if is_asked is None:
        is_asked = is_list or req.given.get("deep")
    if not is_asked:
        return selection
    search = argument_search(req, service)
    if search.note is not None:
        req.resp.set_header(ARGUMENTS_HEADER, search.note)
    # An action keeps its stricter matching, also where no arguments are recorded.
    is_useful = not is_list or service.task_reports.keeps_arguments()
    return replace(selection, in_arguments=search.may_search and is_useful, is_deep=True)


def argument_search(req: ApiRequest, service: Service) -> ArgumentSearchReply:
    may_search = req.caller.sees_values
    named_apps = req.given.get("app")
    unrecorded = service.task_reports.apps_without_arguments()
    apps = [each for each in unrecorded if named_apps is None or each in named_apps]
    note = None
    if not may_search:
        note = "Viewers cannot search the arguments of tasks. That needs the role support."
    elif apps:
        note = (
            f"The task arguments of {listed(apps)} are not stored, so the search cannot find "
            f"them. 'cyme set app {apps[0]} show_arguments=true' stores those of new tasks."
        )
    return ArgumentSearchReply(may_search=may_search, unrecorded_apps=apps, note=note)


def task_filter(given: Mapping[str, Any], now: float) -> TaskFilter:
    """Return the filter for the parameters of a request."""
    states = given.get("state")
    named = {word.upper() for word in states or ()}
    for word in named & {SCHEDULED, CURED}:
        if len(named) > 1:
            problem = f"{word.lower()} cannot be combined with another state"
            raise InvalidRequest.of("state", problem)
        others = task_filter({**given, "state": None}, now)
        return replace(others, states=(CURED,)) if word == CURED else only_scheduled(others, now)
    return TaskFilter(
        apps=given.get("app"),
        instances=given.get("instance"),
        queues=given.get("queue"),
        states=states and tuple(state_of(word) for word in states),
        text=given.get("q"),
        limit=given["limit"],
        names=given.get("name"),
        hidden=given.get("hide") or (),
        workers=given.get("worker"),
        releases=given.get("release"),
        group=given.get("group"),
        failure=given.get("failure"),
        since=moment_meant(given.get("since"), now),
        until=moment_meant(given.get("until"), now),
        cursor=given.get("cursor"),
        fields=chosen_values(given),
    )
