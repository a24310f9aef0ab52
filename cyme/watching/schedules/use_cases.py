"""Use cases of schedules, the periodic tasks of an app, which all branches know.

``loop`` decides which branch sends the runs. This module stores each schedule as the
message that its application would send, so that any branch can send it without the application. If
the application's own code takes part in sending, the application sends each run
(``application_runs``).
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final
from uuid import uuid4

from cyme.base.text.words import first_few
from cyme.brokers.task_interfaces import TaskGateway
from cyme.controller.applications import Applications
from cyme.controller.proposals import OWN_OF_FOLLOWED, Judge
from cyme.controller.results import Written
from cyme.controller.use_cases import Context, UseCases
from cyme.controller.writes import check_match
from cyme.errors import Conflict, InvalidRequest, NotFound, Remedy, TooLarge
from cyme.models.access import Caller, Role, require
from cyme.models.names import check_name
from cyme.models.prepared_tasks import Preparation, fields_of, plan_of
from cyme.models.records import App, AppName, Record, Schedule, ScheduleName
from cyme.models.tasks import TaskRequest
from cyme.peers.remote import remote
from cyme.values import replace
from cyme.watching.collecting.monitor import TaskMonitor
from cyme.watching.schedules.application_runs import ApplicationRuns
from cyme.watching.schedules.pauses import SchedulePauses
from cyme.watching.schedules.rules.stored_messages import with_message
from cyme.watching.schedules.runs import queue_of
from cyme.watching.sending.access import check_may_send
from cyme.watching.sending.by_name import id_of, undeclared

SCHEDULES_PER_APP_MAX: Final = 10_000

#: Maximum length of a schedule's stored message, in characters.
MESSAGE_CHARS_MAX: Final = 65_536

#: The fields of a schedule that go into its message.
_SENT: Final = ("task", "arguments", "queue", "priority")


#: Timeout for an application to prepare the message of a task, in seconds.
PREPARE_S: Final = 30.0

#: Timeout for the branches to note a run that was sent by request, in seconds.
NOTE_TIMEOUT_S: Final = 1.0

#: Timeout for the broker's copy of the pauses, in seconds.
PAUSES_TIMEOUT_S: Final = 3.0

#: Timeout for storing the rhythm of replicas, in seconds. The lease is not renewed meanwhile.
ALIGN_TIMEOUT_S: Final = 3.0


class Schedules(UseCases):
    def __init__(
        self,
        context: Context,
        application_runs: ApplicationRuns,
        applications: Applications,
        judge: Judge,
        telemetry: TaskMonitor,
        gateway: TaskGateway,
        pauses: SchedulePauses,
        on_run_by_hand: Callable[[tuple[AppName, ScheduleName]], None],
    ) -> None:
        super().__init__(context)
        self._application_runs = application_runs
        self._applications = applications
        self._judge = judge
        self._telemetry = telemetry
        self._gateway = gateway
        self._pauses = pauses
        self._on_run_by_hand = on_run_by_hand

    def all(self, app: str | None = None) -> list[Schedule]:
        """Return the schedules of an app, or of all apps (None), sorted by app and name."""
        apps = self._records.apps() if app is None else [self._find.app(app)]
        return [schedule for each in apps for schedule in self._records.schedules_of(each.name)]

    def get(self, app: str, name: str) -> Schedule:
        schedule = self._records.schedule(self._find.app(app).name, name)
        if schedule is None:
            raise NotFound.of("schedule", name, Remedy("create-schedule", app, name))
        return schedule

    def put(
        self,
        app: str,
        name: str,
        changes: Mapping[str, Any],
        *,
        caller: Caller,
        if_match: int | None = None,
        timeout_s: float,
    ) -> Written[Schedule]:
        """Create or change a schedule. ``changed_schedule`` documents ``changes``."""
        require(caller, Role.OPERATOR, "change schedules")
        check_name("schedule", name)
        deadline = self._deadlines.after(timeout_s)
        record = self._find.app(app)
        before = self._records.schedule(app, name)
        check_match("schedule", before, if_match)
        if before is None or changes.keys() - OWN_OF_FOLLOWED:
            # The application determines how tasks are sent, and the default time zone.
            self._applications.insist_on(record, min(PREPARE_S, timeout_s))
        judge = self._judge
        start = before or self._new(record, name, judge.zone_of(record))
        after = judge.schedule(start, record, changes, self._clock.wall())
        if before is None or any(getattr(after, each) != getattr(before, each) for each in _SENT):
            check_may_send(caller, after.task)
            # No lock is held during calls to other branches, which might be waiting for this one.
            message = self._prepared(
                record, after, min(PREPARE_S, self._deadlines.left_s(deadline))
            )
            after = replace(after, message=message)
        if before is None:
            after = self.as_created(after)
        if after == before:
            return Written(after, created=False, changed=False)
        with self._writes.holding("schedule", app, name, deadline):
            self._find.app(app)
            if self._records.schedule(app, name) is not before:
                raise Conflict(
                    f"The schedule {name!r} was just changed by another request. Try again."
                )
            if before is not None:
                after = self._writes.next_version(after)
            is_switched = before is not None and before.is_enabled != after.is_enabled
            noted = self._pauses.noting(after) if is_switched else []
            self._writes.commit([after, *noted], deadline)
        kind = done = "created" if before is None else "changed"
        if is_switched:
            done = "resumed" if after.is_enabled else "paused"
        action = f"schedule {name!r} {done}"
        self._writes.record(f"schedule.{kind}", caller, action, app=app, schedule=name)
        return Written(after, created=before is None, changed=True)

    def switch(
        self, app: str, name: str, *, is_enabled: bool, caller: Caller, timeout_s: float
    ) -> None:
        """Pause or resume a schedule, also on the other watches of its app."""
        require(caller, Role.OPERATOR, "change schedules")
        self.get(app, name)
        self._pauses.try_merge(app, PAUSES_TIMEOUT_S)  # the change must be later than theirs
        changes = {"is_enabled": is_enabled}
        if not self.put(app, name, changes, caller=caller, timeout_s=timeout_s).changed:
            deadline = self._deadlines.after(timeout_s)
            with self._writes.holding("schedule", app, name, deadline):
                if noted := self._pauses.noting(self.get(app, name)):  # theirs may differ
                    self._writes.commit(noted, deadline)
        self._pauses.try_merge(app, PAUSES_TIMEOUT_S)

    def as_created(self, schedule: Schedule) -> Schedule:
        """Return a new schedule, paused if another watch has paused an equal one."""
        return self._pauses.as_created(schedule)

    def _new(self, app: App, name: str, zone: str) -> Schedule:
        if len(self._records.schedules_of(app.name)) >= SCHEDULES_PER_APP_MAX:
            raise TooLarge(
                f"The app {app.name!r} has {SCHEDULES_PER_APP_MAX} schedules already. Delete one."
            )
        return replace(self.blank(app, ScheduleName(name)), timezone=zone)

    def blank(self, app: App, name: ScheduleName) -> Schedule:
        """Return a new, empty schedule."""
        common = self._writes.first_version(self._records.schedule_or_tombstone(app.name, name))
        return Schedule(app=app.name, name=name, task="", **common)

    def _prepared(self, app: App, schedule: Schedule, timeout_s: float) -> str:
        """Return a schedule as the message that its application sends."""
        request = _request(schedule)
        if self._applications.source_of(app) is None:
            queue = self._find.destination(app.name, schedule.queue)
            message = self._gateway.prepare(
                request,
                broker=self._find.broker_of(app),
                queue=undeclared(queue) if app.name in self._telemetry.watched_apps else queue,
                timeout_s=timeout_s,
            ).as_text()
        else:
            if schedule.queue is not None:  # or a typo would create a queue
                self._find.destination(app.name, schedule.queue)
            [prepared] = self._applications.at(
                app, self.prepare_tasks_here, requests=(request,), timeout_s=timeout_s
            )
            if prepared.message is None:
                raise InvalidRequest.of(
                    "task" if prepared.parameter == "name" else prepared.parameter, prepared.why
                )
            if fields_of(prepared.message) is None:  # an earlier Cyme prepared it
                raise Conflict(
                    f"The application produced no message for {schedule.task!r}. Upgrade the "
                    "branches that have its code, and try again."
                )
            message = prepared.message
        if len(message) > MESSAGE_CHARS_MAX:
            raise InvalidRequest.of("args", "makes the message too large to store")
        return message

    @remote(writes=False)
    def prepare_tasks_here(
        self, app: App, requests: tuple[TaskRequest, ...], *, timeout_s: float
    ) -> tuple[Preparation, ...]:
        """Ask the app's application on this machine for the messages that it would send."""
        source = self._applications.sender_of(app, timeout_s)
        return tuple(self._gateway.prepare_by_application(source, requests, timeout_s=timeout_s))

    def renew(self, app: App, *, timeout_s: float) -> None:
        """Update the stored messages that the app's application would now send differently."""
        own = [each for each in self._records.schedules_of(app.name) if not each.source]
        if not own:
            return
        deadline = self._deadlines.after(timeout_s)
        prepared = self.prepare_tasks_here(app, tuple(map(_request, own)), timeout_s=timeout_s)
        with self._writes.holding_app(app.name, deadline, alone=True):
            now = self._clock.wall()
            renewed = [
                (each, with_message(each, new.message, now))
                for each, new in zip(own, prepared, strict=True)
                if new.message is not None and self._records.schedule(app.name, each.name) is each
            ]
            changed = [self._writes.next_version(new) for old, new in renewed if new is not old]
            if changed:
                self._writes.commit(changed, deadline)

    def align(self, schedules: Sequence[Schedule]) -> None:
        """Store schedules that continue their replicas, unless they have changed meanwhile."""
        deadline = self._deadlines.after(ALIGN_TIMEOUT_S)
        for app in {each.app for each in schedules}:
            with self._writes.holding_app(app, deadline, alone=True):
                stamps = {each.name: each.stamp for each in self._records.schedules_of(app)}
                own = [it for it in schedules if it.app == app and stamps.get(it.name) == it.stamp]
                if not own:
                    continue
                self._writes.commit([self._writes.next_version(each) for each in own], deadline)
            names = first_few([each.name for each in own], most=5)
            what = f"a branch outside this cluster has sent {names} too; each run is sent once"
            self._journal.record("schedule.changed", what, app=app)

    def delete(
        self, app: str, name: str, *, caller: Caller, if_match: int | None = None, timeout_s: float
    ) -> None:
        """Delete a schedule. Runs that were already sent are not cancelled."""
        require(caller, Role.OPERATOR, "delete schedules")
        deadline = self._deadlines.after(timeout_s)
        with self._writes.holding_app(app, deadline, alone=True):
            schedule = self.get(app, name)
            check_match("schedule", schedule, if_match)
            records: list[Record] = [self._writes.tombstone(schedule)]
            records += self._pauses.noting(replace(schedule, deleted=True))
            followed = [each.name for each in self._records.schedules_of(app) if each.source]
            if followed == [name]:  # stop following, so that a user can go back to beat
                app_record = self._find.app(app)
                records.append(self._writes.next_version(app_record, follows_beat=False))
            self._writes.commit(records, deadline)
            action = f"schedule {name!r} deleted"
            self._writes.record("schedule.deleted", caller, action, app=app, schedule=name)

    def run_now(self, app: str, name: str, *, caller: Caller, timeout_s: float) -> str:
        """Send the task of a schedule now, as an extra run, and return its id.

        It is sent like any run: from the stored message, or by the application.

        Raises:
            Conflict: The application sent nothing.
        """
        require(caller, Role.OPERATOR, "run schedules")
        schedule = self.get(app, name)
        record = self._find.app(app)
        check_may_send(caller, schedule.task)
        runs = self._application_runs
        is_elsewhere = not self._embedded.reaches(self._peers.here, app)
        is_delegated = is_elsewhere and record.spec.application_name is not None
        needs_application = is_delegated or plan_of(schedule.message).hook
        send = runs.send_by_application if needs_application else runs.send_stored
        sending = send(record, schedule, str(uuid4()), self._clock.wall(), timeout_s)
        uuid = id_of(sending, schedule.task)
        broker = self._find.broker_of(record)
        self._telemetry.note_sent(
            broker, uuid=uuid, name=schedule.task, app=app, queue=queue_of(schedule), url=""
        )
        action = f"schedule {name!r} run once more"
        self._writes.record("tasks.sent", caller, action, app=app, schedule=name, uuid=uuid)
        # Any branch may have held the lease when a run was refused.
        self._peers.ask_all(
            self._peers.present(),
            self.note_run_by_hand_here,
            timeout_s=NOTE_TIMEOUT_S,
            app=app,
            name=name,
        )
        return uuid

    @remote(writes=False)
    def note_run_by_hand_here(self, app: str, name: str) -> None:
        """Note that the task of a schedule was sent by request."""
        self._on_run_by_hand((AppName(app), ScheduleName(name)))


def _request(schedule: Schedule) -> TaskRequest:
    return TaskRequest(
        id="",
        name=schedule.task,
        arguments=schedule.arguments,
        queue=schedule.queue,
        priority=schedule.priority,
    )
