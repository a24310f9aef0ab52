"""Use cases of the runs that an application sends itself, because its code takes part in sending.

The branch with the lease first commits the run at the broker, and then asks the application to send
it. So a run is sent at most once, as with beat, and no lock is taken for a run that is not due.

The application stays loaded for this: on the lease holder's machine if it is installed there, and
otherwise on another machine. Loading may be repeated or moved to another branch. Sending is never
repeated.
"""

from __future__ import annotations

import json
import logging
from collections.abc import Iterable
from contextlib import suppress
from typing import Final

import gevent
from gevent.pool import Group

from cyme.brokers.task_interfaces import TaskGateway
from cyme.controller.application.interfaces import Machine
from cyme.controller.applications import Applications
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import CymeError, NotFound, NotSupported, Unavailable
from cyme.models.latest import Latest
from cyme.models.prepared_tasks import (
    DUE_HEADER,
    SCHEDULE_HEADER,
    AppCode,
    RunRequest,
    Sending,
    has_body,
    plan_of,
    prepared_task_of,
)
from cyme.models.records import App, BranchId, Schedule
from cyme.models.tasks import SENT_AT_HEADER, TaskRequest
from cyme.peers.remote import remote
from cyme.watching.schedules.rules.timetable import Run

logger = logging.getLogger(__name__)

#: Interval at which the lease holder checks that its applications are loaded and current, in
#: seconds.
KEEP_LOADED_S: Final = 9.0

#: Timeouts for loading an application and for sending one run, in seconds.
LOAD_TIMEOUT_S: Final = 60.0
SEND_TIMEOUT_S: Final = 30.0

#: Timeout for a quick call to another branch, in seconds. The branch may have just died.
RUN_CALL_TIMEOUT_S: Final = 3.0

#: Delay before code that failed to load is tried again, in seconds.
RETRY_S: Final = 60.0

#: Number of runs, sent under another id or declined, that the event leader remembers.
NOTED_MAX: Final = 10_000
#: Timeout for the event leader to note such a run, in seconds.
NOTE_TIMEOUT_S: Final = 5.0


class ApplicationRuns(UseCases):
    def __init__(
        self, context: Context, applications: Applications, gateway: TaskGateway, machine: Machine
    ) -> None:
        super().__init__(context)
        self._applications = applications
        self._gateway = gateway
        self._machine = machine
        self._senders: dict[str, BranchId] = {}  # the last branch that loaded each application
        self._loading: dict[str, gevent.Greenlet] = {}
        self._kept_until: dict[str, float] = {}
        self._greenlets = Group()
        self._retry_at: dict[str, float] = {}
        self._noted: Latest[str, str] = Latest(NOTED_MAX)

    def stop(self, timeout_s: float) -> None:
        self._greenlets.kill(timeout=timeout_s)

    # --- at the holder of the lease --------------------------------------------------------------

    def send(self, run: Run) -> Sending:
        """Send a run that is already committed at the broker.

        Raises:
            CymeError: The run was not sent, or the outcome is unknown.
        """
        app = self._find.app(run.schedule.app)
        sending = self.send_by_application(
            app, run.schedule, run.id, run.due, LOAD_TIMEOUT_S + SEND_TIMEOUT_S
        )
        if sending.is_declined or sending.id not in ("", run.id):
            broker = self._find.broker_of(app)
            call = self.note_run_here
            with suppress(CymeError):  # the leader then reports the run as not sent
                self._leaders.ask(
                    broker, call, run=run.id, sent_as=sending.id, timeout_s=NOTE_TIMEOUT_S
                )
        return sending

    def send_stored(
        self, app: App, schedule: Schedule, task_id: str, due: float, timeout_s: float
    ) -> Sending:
        """Publish the stored message of a schedule."""
        if schedule.message is None or not has_body(schedule.message):
            raise NotSupported(
                f"Cyme does not know how the app {app.name!r} sends {schedule.task!r}."
            )
        self._embedded.check_reached(app)
        task = prepared_task_of(schedule.message).as_run(
            task_id,
            schedule=f"{app.name}/{schedule.name}",
            due=due,
            expires_s=schedule.expires_s,
            now=self._clock.wall(),
        )
        self._gateway.send_prepared(task, broker=self._find.broker_of(app), timeout_s=timeout_s)
        return Sending(id=task_id)

    def send_by_application(
        self, app: App, schedule: Schedule, task_id: str, due: float, timeout_s: float
    ) -> Sending:
        """Send the task of a schedule through the application, at most once."""
        deadline = self._deadlines.after(timeout_s)
        sender = self._sender_of(
            app, is_to_be_current=False, timeout_s=min(LOAD_TIMEOUT_S, timeout_s)
        )
        return self._peers.ask(
            sender,
            self.send_run_here,
            app=app,
            run=_request(schedule, task_id, due, self._clock.wall()),
            timeout_s=self._deadlines.left_s(deadline),
        )

    def keep_loaded(self, apps: Iterable[str]) -> None:
        """Keep those of the apps' applications loaded that must send their runs themselves."""
        now = self._clock.monotonic()
        self._loading = {name: each for name, each in self._loading.items() if not each.dead}
        self._kept_until = {name: at for name, at in self._kept_until.items() if at > now}
        for by_app in (self._senders, self._retry_at):
            for gone in [name for name in by_app if self._records.app(name) is None]:
                del by_app[gone]
        for name in set(apps) - self._loading.keys() - self._kept_until.keys():
            self._kept_until[name] = now + KEEP_LOADED_S
            app = self._records.app(name)
            schedules = self._records.schedules_of(name)
            if app and any(each.is_enabled and plan_of(each.message).hook for each in schedules):
                self._loading[name] = self._greenlets.spawn(self._keep_loaded, app)

    def _keep_loaded(self, app: App) -> None:
        try:
            self._sender_of(app, is_to_be_current=True, timeout_s=LOAD_TIMEOUT_S)
        except CymeError as exc:
            logger.info("cannot load %s to send its scheduled runs: %s", app.name, exc.detail)

    def _sender_of(self, app: App, *, is_to_be_current: bool, timeout_s: float) -> BranchId:
        """Return a branch that has the application loaded, or raise the first failure."""
        deadline = self._deadlines.after(timeout_s)
        failures: list[CymeError] = []
        for branch in self._candidates(app):
            try:
                self._peers.ask(
                    branch, self.find_application_here, app=app, timeout_s=RUN_CALL_TIMEOUT_S
                )
                self._peers.ask(
                    branch,
                    self.load_run_sender_here,
                    app=app,
                    is_to_be_current=is_to_be_current,
                    timeout_s=self._deadlines.left_s(deadline),
                )
            except NotFound:
                continue
            except CymeError as exc:
                failures.append(exc)
            else:
                self._senders[app.name] = branch
                return branch
        raise failures[0] if failures else Unavailable("No branch has the application's code.")

    def _candidates(self, app: App) -> list[BranchId]:
        """Return the branches that may have the application, the most likely first."""
        here = self._records.branch_id
        owners = [instance.owner for instance in self._records.instances_of(app.name)]
        every = dict.fromkeys([self._senders.get(app.name, here), here, *owners])
        every |= dict.fromkeys(self._members.ids())
        alive = {info.id for info in self._peers.infos() if info.is_alive}
        present = (each for each in every if each == here or each in alive)
        return [each for each in present if self._embedded.reaches(each, app.name)]

    # --- at a branch that has the application ----------------------------------------------------

    @remote(writes=False)
    def find_application_here(self, app: App) -> None:
        """Raise ``NotFound`` unless this machine has the app's interpreter and directory."""
        source = self._applications.source_of(app)
        machine = self._machine
        if source is None or machine.lacks(source.python or None, source.workdir):
            raise NotFound(f"This machine lacks the application of {app.name!r}.")

    @remote(writes=False)
    def load_run_sender_here(self, app: App, is_to_be_current: bool, *, timeout_s: float) -> None:
        code = self.code_of(app, is_to_be_current=is_to_be_current, timeout_s=timeout_s)
        self._gateway.load_run_sender(code, is_to_be_current=is_to_be_current, timeout_s=timeout_s)

    @remote(writes=True)
    def send_run_here(self, app: App, run: RunRequest, *, timeout_s: float) -> Sending:
        code = self.code_of(app, is_to_be_current=False, timeout_s=timeout_s)
        sending = self._gateway.send_run(code, run, timeout_s=min(SEND_TIMEOUT_S, timeout_s))
        if sending.parameter == "name":  # nothing was sent, and newer code may have the task
            self.load_run_sender_here(app, is_to_be_current=True, timeout_s=timeout_s)
            return self._gateway.send_run(code, run, timeout_s=min(SEND_TIMEOUT_S, timeout_s))
        return sending

    def code_of(self, app: App, *, is_to_be_current: bool, timeout_s: float) -> AppCode:
        """Return the application's source, with the version of its files that loaded last."""
        applications = self._applications
        now = self._clock.monotonic()
        if is_to_be_current and now >= self._retry_at.get(app.name, 0.0):
            try:
                applications.load_here(applications.spec_in_use(None, app), timeout_s)
            except CymeError:
                self._retry_at[app.name] = now + RETRY_S  # the code loaded before stays in use
        source = applications.sender_of(app, timeout_s)
        application = self._find_application(None, app)
        version = hash(application and (application.files, application.broker_url))
        return AppCode(app.name, source, version)

    # --- at the event leader ---------------------------------------------------------------------

    @remote(writes=False)
    def note_run_here(self, run: str, sent_as: str) -> None:
        self._noted[run] = sent_as

    def task_of(self, run: str) -> str:
        """Return the task id of a run, which a hook may choose; empty if the hook declined."""
        return self._noted.get(run, run)

    def chosen_ids(self) -> frozenset[str]:
        """Return the ids that hooks have chosen for the tasks of recent runs."""
        return frozenset(self._noted.values())


def _request(schedule: Schedule, task_id: str, due: float, now: float) -> RunRequest:
    plan = plan_of(schedule.message)
    is_own = not schedule.source  # else the options, even objects, come from its beat entry
    task = TaskRequest(
        id=task_id,
        name=schedule.task,
        arguments=schedule.arguments,
        queue=schedule.queue if is_own else None,
        priority=schedule.priority if is_own else None,
        expires=None if schedule.expires_s is None else due + schedule.expires_s,
    )
    headers = {
        DUE_HEADER: due,
        SCHEDULE_HEADER: f"{schedule.app}/{schedule.name}",
        SENT_AT_HEADER: round(now, 3),
    }
    return RunRequest(
        task=task, headers=json.dumps(headers), entry=plan.entry, options=plan.options
    )
