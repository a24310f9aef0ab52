"""Schedules: periodic tasks, their next runs, and the outcomes of their last runs."""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime
from functools import partial
from typing import Annotated, Any

from msgspec import Meta, Struct

from cyme.api.conditions import CONDITIONS, send_tag, tag_of
from cyme.api.inputs import DryRunParameters, Flag, ListParameters, ScheduleParameters
from cyme.api.operations import CALL_TIMEOUT_S, ApiRequest, Resource, operation
from cyme.api.replies import Ok, path_of, reply
from cyme.api.task_actions import TaskSentReply
from cyme.base.greenlets.cooperation import cooperatively
from cyme.models.access import Clearance
from cyme.models.names import NAME_CHARS_MAX
from cyme.models.prepared_tasks import plan_of
from cyme.models.records import Schedule
from cyme.watching.diagnosis.rules.findings import Cause, Finding
from cyme.watching.schedules.rules.timetable import LATE_S_MAX, key_of
from cyme.watching.schedules.runs import PastRun

ScheduleNames = Annotated[
    list[Annotated[str, Meta(max_length=2 * NAME_CHARS_MAX + 1)]],
    Meta(max_length=100, description="names like app/schedule, as a list or separated by commas"),
]

#: The fields of ``Schedule`` for the parameters that are stored under another name.
_STORED = {"every": "every_s", "expires": "expires_s"}


class ScheduleListParameters(Struct, kw_only=True):
    """The schedules to list, and whether to include their runs. ``masked`` omits arguments."""

    names: ScheduleNames | None = None
    runs: Flag = True
    masked: Flag = False


class NextRunReply(Struct, frozen=True):
    """A future run. ``note`` reports anything unusual, such as a daylight saving time change."""

    at: datetime
    note: str


class PastRunReply(Struct, frozen=True, kw_only=True):
    """A past run: the delay until a worker received it, and the outcome of its task.

    ``state`` is null if no branch knows the task, or not any more. It is ``UNSENT`` while a finding
    explains why the run was not sent; ``exception`` then has the reason.
    """

    due: datetime
    uuid: str
    state: str | None
    delay_s: float | None
    runtime_s: float | None
    exception: str | None


class ScheduleReply(Struct, frozen=True, kw_only=True):
    """A schedule; its arguments are shown to operators.

    ``source`` is what it follows: ``application``, ``django`` or nothing. ``hook`` names the code
    of the application that takes part in sending; if there is any, the application sends each run.
    ``trouble`` is the finding about its runs; it is empty without one, or without the runs.
    """

    app: str
    name: str
    task: str
    args: Any
    kwargs: Any
    queue: str | None
    priority: int | None
    expires: float | None
    cron: str | None
    every: float | None
    solar: str | None
    at: str | None
    timezone: str
    missed: str
    overlap: str
    is_enabled: bool
    source: str
    hook: str
    next_runs: Sequence[NextRunReply]
    last_runs: Sequence[PastRunReply]
    trouble: str


class ScheduleDetailsReply(ScheduleReply, frozen=True, kw_only=True):
    """One schedule. ``last_success`` is null if the task history has none that Cyme can find."""

    last_success: PastRunReply | None


class LastTaskReply(Struct, frozen=True, kw_only=True):
    """The latest task of a name. ``at`` is the time of its latest event."""

    uuid: str
    state: str
    at: datetime
    runtime_s: float | None


class PeriodicTaskReply(Struct, frozen=True, kw_only=True):
    """A task that something else than Cyme sends about every ``every_s`` seconds.

    It ``is_declared`` if the application's ``beat_schedule`` has it. Otherwise its tasks have
    come at even intervals. ``last`` is its latest task. It ``is_late`` if that has sent no event
    for two intervals.
    """

    app: str
    name: str
    every_s: float
    is_declared: bool
    is_late: bool
    last: LastTaskReply | None


class TakenOverReply(Struct, frozen=True, kw_only=True):
    """The outcome of taking over a beat entry: created, changed, deleted, kept or refused.

    ``missed`` is a run that neither beat's records nor the task history has, and is sent now.
    ``why`` explains why an entry is refused, or why the application sends each of its runs. A hook
    into beat that Cyme does not call is listed as an ``entry`` whose ``done`` is ``stops``.
    """

    entry: str
    name: str
    done: str
    why: str
    missed: datetime | None


class SchedulesResource(Resource):
    @operation("List the schedules of an app", "GET /{app}/schedules", takes=ListParameters)
    def list_schedules(self, req: ApiRequest, app: str) -> Sequence[str | ScheduleReply]:
        """List schedules by name or, with ``details``, with the next and last run of each."""
        schedules = self._service.schedules.all(app)
        if not req.given["details"]:
            return [each.name for each in schedules]
        return self._listed(req, schedules)

    @operation(
        "List the schedules of all apps", "GET /cluster/schedules", takes=ScheduleListParameters
    )
    def list_all(self, req: ApiRequest) -> Sequence[ScheduleReply]:
        """List the schedules with the next and the last run of each.

        That takes seconds for thousands of schedules. ``runs=0`` leaves the runs out, and ``names``
        selects schedules.
        """
        schedules = self._service.schedules.all()
        if (names := req.given.get("names")) is not None:
            schedules = [each for each in schedules if f"{each.app}/{each.name}" in names]
        if not req.given["runs"]:
            return [self._reply(req, each, (), next_runs=0) for each in cooperatively(schedules)]
        return self._listed(req, schedules)

    @operation("List the periodic tasks that beat sends", "GET /cluster/periodic-tasks")
    def list_periodic(self, _req: ApiRequest) -> Sequence[PeriodicTaskReply]:
        """List the periodic tasks that no schedule of Cyme sends, as far as Cyme knows them."""
        tasks = self._service.periodic_tasks.all(timeout_s=CALL_TIMEOUT_S)
        return [reply(PeriodicTaskReply, each) for each in tasks]

    @operation("Show a schedule", "GET /{app}/schedules/{name}")
    def show_schedule(self, req: ApiRequest, app: str, name: str) -> ScheduleDetailsReply:
        """Show a schedule with its next and its last five runs, and its last success."""
        schedule = self._service.schedules.get(app, name)
        last = self._service.schedule_runs.last([schedule])
        # The runs change while the version does not, so this never answers 304.
        req.resp.set_header("ETag", tag_of(schedule))
        finding = self._service.diagnoses.of_schedules([schedule]).get((app, name))
        success = self._service.schedule_runs.last_success(schedule, last[app, name])
        shown = self._reply(req, schedule, last[app, name], finding)
        return reply(ScheduleDetailsReply, shown, last_success=success and _past_run(success, None))

    @operation(
        "Create or change a schedule",
        "PUT /{app}/schedules[/!]/{name}",
        takes=ScheduleParameters,
        statuses=(200, 201),
        headers=CONDITIONS,
    )
    def put_schedule(self, req: ApiRequest, app: str, name: str) -> ScheduleReply:
        """Send a task periodically. Its runs count from now."""
        changes = schedule_changes(req.given)

        def check() -> None:
            self._service.find.app(app)
            if "at" not in changes:  # its time zone may be known only to the application
                self._service.dry_run(req.caller).put_schedule(app, name, changes)

        written = self._write(
            req,
            partial(self._service.schedules.put, app, name, changes),
            *(app, "schedules", name),
            find=partial(self._service.schedules.get, app, name),
            check=check,
        )
        send_tag(req, req.resp, tag_of(written.record))
        return self._reply(req, written.record, ())

    @operation("Delete a schedule", "DELETE /{app}/schedules[/!]/{name}", headers=CONDITIONS)
    def delete_schedule(self, req: ApiRequest, app: str, name: str) -> Ok:
        """Send no more runs. Runs that were already sent are not cancelled."""
        schedules = self._service.schedules
        delete = partial(schedules.delete, app, name)
        find = partial(schedules.get, app, name)
        self._write(req, delete, app, "schedules", name, find=find)
        return Ok()

    @operation(
        "Take over the periodic tasks of Celery beat",
        "POST /{app}/schedules/take-over",
        takes=DryRunParameters,
    )
    def take_over(self, req: ApiRequest, app: str) -> Sequence[TakenOverReply]:
        """Continue beat's schedule from where beat stopped, and follow its later changes."""
        taken = self._service.beat_schedules.take_over(
            app, dry_run=req.given["dry_run"], **req.call
        )
        return [reply(TakenOverReply, each) for each in taken]

    @operation("Run a schedule now", "POST /{app}/schedules/{name}/run", statuses=(202,))
    def run_now(self, req: ApiRequest, app: str, name: str) -> TaskSentReply:
        """Send the task of a schedule now. Its scheduled runs are not affected."""
        uuid = self._service.schedules.run_now(app, name, **req.call)
        req.resp.set_header("Location", path_of("cluster", "tasks", uuid))
        return TaskSentReply(uuid)

    @operation("Pause a schedule", "POST /{app}/schedules/{name}/pause")
    def pause(self, req: ApiRequest, app: str, name: str) -> Ok:
        """Send no runs until it is resumed. Runs that are due meanwhile are skipped."""
        return self._enable(req, app, name, False)

    @operation("Resume a schedule", "POST /{app}/schedules/{name}/resume")
    def resume(self, req: ApiRequest, app: str, name: str) -> Ok:
        return self._enable(req, app, name, True)

    def _enable(self, req: ApiRequest, app: str, name: str, is_enabled: bool) -> Ok:
        self._service.schedules.switch(app, name, is_enabled=is_enabled, **req.call)
        return Ok()

    def _listed(self, req: ApiRequest, schedules: Sequence[Schedule]) -> Sequence[ScheduleReply]:
        last = self._service.schedule_runs.last(schedules, 1)
        findings = self._service.diagnoses.of_schedules(schedules)
        return [
            self._reply(req, each, last[key_of(each)], findings.get(key_of(each)), next_runs=1)
            for each in cooperatively(schedules)
        ]

    def _reply(
        self,
        req: ApiRequest,
        schedule: Schedule,
        last: Iterable[PastRun],
        finding: Finding | None = None,
        next_runs: int = 5,
    ) -> ScheduleReply:
        args, kwargs = json.loads(schedule.arguments)
        resumes_at = finding.until if finding else None
        is_shown = req.clearance is not Clearance.NONE
        return reply(
            ScheduleReply,
            schedule,
            args=args if is_shown else None,
            kwargs=kwargs if is_shown else None,
            expires=schedule.expires_s,
            every=schedule.every_s,
            hook=plan_of(schedule.message).hook,
            next_runs=self._service.schedule_runs.next(schedule, next_runs, resumes_at or 0.0),
            last_runs=[_past_run(each, finding) for each in last],
            trouble=finding.reason if finding else "",
        )


def schedule_changes(given: Mapping[str, Any]) -> dict[str, Any]:
    """Return ``ScheduleParameters`` by the names under which they are stored."""
    return {_STORED.get(name, name): value for name, value in given.items()}


def _past_run(run: PastRun, finding: Finding | None) -> Mapping[str, object]:
    of_task = {name: getattr(run.task, name, None) for name in ("state", "runtime_s", "exception")}
    is_unsent = run.task is None and finding and finding.cause is Cause.SCHEDULE_NOT_SENT
    # A finding opens a moment after its fault.
    if finding and is_unsent and run.due > (finding.since or 0.0) - LATE_S_MAX:
        of_task |= {"state": "UNSENT", "exception": finding.observation}
    taken_at = None if run.task is None else run.task.received_at or run.task.started_at
    delay_s = None if taken_at is None else round(taken_at - run.due, 3)
    return {"due": run.due, "uuid": run.uuid, "delay_s": delay_s, **of_task}
