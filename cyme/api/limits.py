"""Concurrency limits and rate limits over all workers of an app."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Annotated, Final

from msgspec import Meta, Struct

from cyme.api.conditions import CONDITIONS, tag_of
from cyme.api.inputs import Flag, ListParameters
from cyme.api.operations import ApiRequest, Resource, operation
from cyme.api.replies import Ok, reply
from cyme.base.greenlets.gather import for_all
from cyme.errors import CymeError
from cyme.models.limits import LimitUsage, TaskLimit
from cyme.watching.limits.rules import AT_ONCE_MAX, TASK_CHARS_MAX, limits_in
from cyme.watching.limits.use_cases import APPS_AT_A_TIME

#: Timeout for the broker to return the figures of an app, in seconds.
USAGE_S: Final = 5.0
#: The same for all apps together.
USAGES_S: Final = 2 * USAGE_S

_Count = Annotated[int, Meta(ge=1, le=AT_ONCE_MAX, description=f"a number from 1 to {AT_ONCE_MAX}")]
_Rate = Annotated[str, Meta(max_length=64, description="starts in a period, like 100/m or 5/10s")]
_Wait = Annotated[float, Meta(gt=0, le=USAGES_S, description=f"at most {USAGES_S:g} seconds")]
_Argument = Annotated[str, Meta(max_length=TASK_CHARS_MAX, description="the name of an argument")]
_Value = Annotated[str, Meta(description="an argument and its value, like tenant=acme")]


class SharedLimitParameters(Struct, kw_only=True):
    """A limit. With ``per``, ``at_once`` and ``rate`` apply to each value, and ``total`` to all.

    A parameter that is left out stays as it is, and null removes it.
    """

    at_once: _Count | None = None
    rate: _Rate | None = None
    per: _Argument | None = None
    total: _Count | None = None


class TaskPauseParameters(Struct, kw_only=True):
    """With ``only``, the request concerns just the calls with one value of an argument."""

    only: _Value | None = None


class LimitListParameters(Struct, kw_only=True):
    """Whether the brokers are asked for the figures, and how long the branch waits for them."""

    usage: Flag = True
    timeout: _Wait = USAGES_S


class LimitReply(Struct, frozen=True, kw_only=True):
    """A limit, named after its task. The figures are null if the broker was not asked or failed.

    Of the ``waiting`` tasks, ``ready`` ones lack only a free worker. They have ``waiting_values``
    different values of ``per``. A limit with ``is_deleted`` has no numbers. It is listed while
    its task is paused, and until its tasks have run. ``paused`` counts the waiting tasks that
    ``is_paused`` or the values in ``paused_for`` hold back.
    """

    app: str
    name: str
    at_once: int | None
    rate: str | None
    per: str | None
    total: int | None
    is_deleted: bool
    in_use: int | None
    waiting: int | None
    ready: int | None
    waiting_values: int | None
    waiting_by_queue: Mapping[str, int] | None
    warning: str
    is_paused: bool
    paused_for: Sequence[str]
    paused: int | None


class LimitsResource(Resource):
    @operation("List the limits of an app", "GET /{app}/limits", takes=ListParameters)
    def list_limits(self, req: ApiRequest, app: str) -> Sequence[str | LimitReply]:
        """List the limits by task or, with ``details``, with their running and waiting tasks."""
        self._service.find.app(app)
        if not req.given["details"]:
            return [each.task for each in self._service.limits.all(app)]
        return self._with_usage(app)

    @operation("List the limits of all apps", "GET /cluster/limits", takes=LimitListParameters)
    def list_all_limits(self, req: ApiRequest) -> Sequence[LimitReply]:
        limits = self._service.limits
        apps = self._service.limits.limited_apps()
        # Without the figures the list has only what a fleet file can declare, so no mere pause.
        listed = limits.in_effect if req.given["usage"] else limits.all
        replies_by_app = {app: [self._reply(app, each) for each in listed(app)] for app in apps}
        if req.given["usage"]:
            read = self._with_usage
            timeout_s = req.given["timeout"]
            replies_by_app |= for_all(apps, read, at_once_max=APPS_AT_A_TIME, timeout_s=timeout_s)
        return [each for app in apps for each in replies_by_app[app]]

    @operation("Show a limit", "GET /{app}/limits/{name}")
    def show_limit(self, req: ApiRequest, app: str, name: str) -> LimitReply:
        policy = self._service.limits.get(app, name)
        req.resp.set_header("ETag", tag_of(policy))  # the figures change without it, so no 304
        return self._with_usage(app, limits_in([policy]))[0]

    @operation(
        "Create or change a limit",
        "PUT /{app}/limits/{name}",
        takes=SharedLimitParameters,
        statuses=(200, 201),
        headers=CONDITIONS,
    )
    def put_limit(self, req: ApiRequest, app: str, name: str) -> LimitReply:
        """Limit the task of that name over all workers of the app."""
        limits = self._service.limits
        put = partial(limits.put, app, name, req.given)
        find = partial(limits.get, app, name)
        policy = self._write(req, put, app, "limits", name, find=find).record
        req.resp.set_header("ETag", tag_of(policy))
        [limit] = limits_in([policy])
        warnings = (limits.warning(app, name), limits.cost_warning(app, limit))
        return self._reply(app, limit, warning=" ".join(filter(None, warnings)))

    @operation("Delete a limit", "DELETE /{app}/limits[/!]/{name}", headers=CONDITIONS)
    def delete_limit(self, req: ApiRequest, app: str, name: str) -> Ok:
        """Remove the limit. The tasks that wait for it run as workers become free."""
        limits = self._service.limits
        delete = partial(limits.delete, app, name)
        find = partial(limits.get, app, name)
        self._write(req, delete, app, "limits", name, find=find)
        return Ok()

    @operation("Pause a task", "POST /{app}/limits/{name}/pause", takes=TaskPauseParameters)
    def pause_task(self, req: ApiRequest, app: str, name: str) -> LimitReply:
        """Start no task of that name, while the rest of its queue goes on. Its limit stays.

        ``warning`` names the workers that ignore the pause.
        """
        limits = self._service.limits
        limit = limits.pause(app, name, req.given.get("only"), **req.call)
        warning = limits.warning(app, name) or limits.unknown_name(app, name)
        return self._reply(app, limit, warning=warning)

    @operation("Resume a task", "POST /{app}/limits/{name}/resume", takes=TaskPauseParameters)
    def resume_task(self, req: ApiRequest, app: str, name: str) -> LimitReply:
        """End all pauses of the task or, with ``only``, that of one value."""
        limit = self._service.limits.resume(app, name, req.given.get("only"), **req.call)
        return self._reply(app, limit)

    def _with_usage(self, app: str, limits: Sequence[TaskLimit] = ()) -> list[LimitReply]:
        limits = limits or self._service.limits.all(app, removed=True)
        usages = {}
        fault = ""
        try:
            usages = {
                each.task: each for each in self._service.limits.usage(app, timeout_s=USAGE_S)
            }
        except CymeError as exc:
            fault = f"The figures are not known. {exc.detail}"
        return [
            self._reply(app, each, usages.get(each.task), fault)
            for each in limits
            if each.task in usages or each.has_effect
        ]

    def _reply(
        self, app: str, limit: TaskLimit, usage: LimitUsage | None = None, warning: str = ""
    ) -> LimitReply:
        return reply(
            LimitReply,
            limit,
            app=app,
            name=limit.task,
            is_deleted=limit.is_removed,
            in_use=usage and usage.in_use,
            waiting=usage and usage.waiting_count,
            ready=usage and usage.ready,
            waiting_values=usage and usage.values,
            waiting_by_queue=usage and usage.waiting,
            paused=usage and usage.paused,
            warning=warning or self._service.limits.warning(app, limit.task),
        )
