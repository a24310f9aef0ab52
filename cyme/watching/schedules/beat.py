"""Use cases that take over the periodic tasks of Celery beat, and follow their later changes.

The application defines those tasks in its ``beat_schedule`` or in the tables of django-celery-beat,
and users keep changing them there. The event leader of each broker checks for changes. A branch
that has the application reads it and writes the schedules. Like beat, that branch also writes the
time of each task's last run into the tables.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Final

from msgspec import Struct

from cyme.base.runtime.timers import timer_s
from cyme.brokers.task_interfaces import TaskGateway
from cyme.controller.application.interfaces import Machine
from cyme.controller.applications import Applications
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import (
    AWAIT_LOAD,
    BrokerUnavailable,
    Conflict,
    CymeError,
    DeadlineExceeded,
    InvalidRequest,
    NotSupported,
    Unavailable,
    WorkerStartFailed,
)
from cyme.models.access import Caller, Role, require
from cyme.models.prepared_tasks import BeatEntry, BeatSchedule, plan_of, row_of
from cyme.models.records import App, Broker, Record
from cyme.peers.remote import remote
from cyme.values import replace
from cyme.watching.listing.filters import TaskFilter
from cyme.watching.schedules.rules.beat_entries import (
    EARLY_S_MAX,
    missed_run,
    names_of,
    schedule_of,
    sent_runs,
)
from cyme.watching.schedules.rules.timetable import LATE_S_MAX, is_run_id, last_due
from cyme.watching.schedules.use_cases import Schedules
from cyme.watching.tasks.use_cases import TaskReports

logger = logging.getLogger(__name__)

#: Timeout for an application to load and report its schedules, in seconds.
READ_TIMEOUT_S: Final = 60.0

#: Timeout for a branch to search its processes for a beat, in seconds.
SEARCH_TIMEOUT_S: Final = 5.0

#: The history is searched for the runs that beat has not saved: for this many seconds in all, and
#: among this many of the latest tasks of a name.
HISTORY_TIMEOUT_S: Final = 10.0
ARRIVALS_MAX: Final = 200

#: Interval between checks for changes, in seconds.
FOLLOW_S: Final = timer_s(10.0)

#: Delay before an application that failed to load is tried again, in seconds. Each attempt takes a
#: second or more of CPU time.
RETRY_S: Final = 60.0

#: Interval at which the times of the last runs are written to the tables, in seconds.
NOTE_PERIOD_S: Final = 60.0

#: Maximum number of schedules that an event names.
LISTED_MAX: Final = 100

#: The caller for schedule changes that follow a change in the application.
FOLLOWING: Final = Caller(Role.OPERATOR, "the application")


class TakenOver(Struct, frozen=True, kw_only=True):
    """The outcome of taking over one beat entry."""

    entry: str  # the entry's name in the application
    name: str
    done: str  # ``created``, ``changed``, ``deleted``, ``kept``, ``refused``; ``stops`` for a hook
    why: str = ""  # why it is refused, or why the application sends each run itself
    #: The due time of the last run that beat missed, which Cyme sends now; None if there is none.
    missed: float | None = None


class BeatSchedules(UseCases):
    def __init__(
        self,
        context: Context,
        applications: Applications,
        schedules: Schedules,
        gateway: TaskGateway,
        machine: Machine,
        task_reports: TaskReports,
    ) -> None:
        super().__init__(context)
        self._machine = machine
        self._task_reports = task_reports
        self._applications = applications
        self._schedules = schedules
        self._gateway = gateway
        self._read: dict[str, tuple[object, str]] = {}
        self._refused: dict[str, Mapping[str, str]] = {}
        self._noted: dict[str, float] = {}
        self._retry_at: dict[str, float] = {}
        self._reload_at: dict[str, float] = {}

    def take_over(
        self, app: str, *, dry_run: bool, caller: Caller, timeout_s: float
    ) -> Sequence[TakenOver]:
        """Take over an application's periodic tasks, continuing from where beat stopped."""
        require(caller, Role.OPERATOR, "take over schedules")
        record = self._find.app(app)
        if record.spec.application_name is None:
            raise NotSupported(
                f"The app {app!r} has no application, so Cyme cannot read its beat_schedule. Give "
                "it a celery_app, as 'cyme watch -A' does beside the code. Or keep beat, or create "
                "each schedule with a queue."
            )
        if not (dry_run or record.follows_beat):
            self._require_no_beat(record, timeout_s)
        take = self.take_beat_over_here
        return self._applications.at(
            record, take, dry_run=dry_run, caller=caller, timeout_s=timeout_s
        )

    def _require_no_beat(self, app: App, timeout_s: float) -> None:
        """Refuse while a beat runs on a machine of the cluster. Each task would be sent twice."""
        self._applications.insist_on(app, timeout_s)  # it may name the broker
        broker = self._find.broker_of(app)
        branches = [self._peers.here, *self._peers.others()]
        self._peers.check_knows(branches, self.beats_here)
        answers = self._peers.ask_all(
            branches, self.beats_here, app=app, broker=broker, timeout_s=SEARCH_TIMEOUT_S
        )
        for branch, pids in answers.items():
            if pids:
                raise Conflict(
                    f"The beat of {app.name} still runs, as process {pids[0]} on the machine of "
                    f"the branch {branch}. Each periodic task would be sent twice, so nothing is "
                    f"taken over. Stop that beat, and run 'cyme take-over {app.name}'."
                )

    @remote(writes=False, since=(0, 8))
    def beats_here(self, app: App, broker: Broker) -> Sequence[int]:
        """Return the pids of an app's beats on this machine."""
        return self._machine.beats_of(app.spec.application_name or "", app.spec.workdir, broker)

    @remote(writes=True)
    def take_beat_over_here(
        self, app: App, dry_run: bool, *, caller: Caller, timeout_s: float
    ) -> tuple[TakenOver, ...]:
        require(caller, Role.OPERATOR, "take over schedules")
        return tuple(
            self._take(app, is_new=True, dry_run=dry_run, caller=caller, timeout_s=timeout_s)
        )

    def follow(self) -> None:
        apps = self._records.apps()
        every = (self._read, self._refused, self._noted, self._retry_at, self._reload_at)
        for by_app in every:
            for gone in by_app.keys() - {app.name for app in apps}:
                del by_app[gone]
        for app in apps:
            if not (app.follows_beat or self._records.has_schedules(app.name)):
                continue
            if self._applications.source_of(app) is None:
                continue
            if self._retry_at.get(app.name, 0.0) > self._clock.monotonic():
                continue
            if not self._leaders.is_here(self._find.broker_of(app)):
                continue
            self._follow(app)

    def _follow(self, app: App) -> None:
        """Ask a branch that has the application to check for changes. Record a failure once."""
        try:
            self._applications.at(app, self.follow_beat_here, timeout_s=READ_TIMEOUT_S)
        except CymeError as exc:
            logger.info("cannot compare the schedules of %s now: %s", app.name, exc.detail)
            if exc.suggests(AWAIT_LOAD) or self._applications.awaits_build(app):
                return
            if isinstance(exc, WorkerStartFailed | Conflict):
                self._retry_at[app.name] = self._clock.monotonic() + RETRY_S
            if app.follows_beat and isinstance(
                exc, WorkerStartFailed | BrokerUnavailable | Conflict
            ):
                self._log_refused(app, {"": exc.detail})
        else:
            if "" in self._refused.get(app.name, ()):
                del self._refused[app.name]

    @remote(writes=True)
    def follow_beat_here(self, app: App, *, timeout_s: float) -> None:
        """Update the schedules of an app if its application changed since the last check."""
        self._insist_on(app, timeout_s)
        loaded = self._find_application(None, app)
        code, version = self._read.get(app.name, (None, ""))
        if code is not loaded:
            self._schedules.renew(app, timeout_s=timeout_s)
        if not app.follows_beat:
            self._read[app.name] = loaded, ""
        elif code is not loaded or version:  # without a version, only new code changes the entries
            is_new = code is not loaded
            self._take(app, is_new=is_new, dry_run=False, caller=FOLLOWING, timeout_s=timeout_s)
            self._note_runs(app, timeout_s)

    def _insist_on(self, app: App, timeout_s: float) -> None:
        """Reload the application if its code changed.

        If the new code is broken, a branch that loaded the old code keeps reading the tables, as
        beat would.
        """
        if self._reload_at.get(app.name, 0.0) > self._clock.monotonic():
            return
        try:
            self._applications.insist_on(app, timeout_s, is_to_be_current=True)
        except WorkerStartFailed:
            if app.name not in self._read:
                raise
            self._reload_at[app.name] = self._clock.monotonic() + RETRY_S

    def _take(
        self, app: App, *, is_new: bool, dry_run: bool, caller: Caller, timeout_s: float
    ) -> Sequence[TakenOver]:
        """Read beat's entries, unless they and the code are unchanged, and store them."""
        deadline = self._deadlines.after(timeout_s)
        source = self._applications.sender_of(app, timeout_s)
        loaded = self._find_application(None, app)
        _, known_version = self._read.get(app.name, (None, ""))
        beat = self._gateway.beat_schedule(
            source,
            known_version,
            is_new=is_new,
            is_dry_run=dry_run,
            timeout_s=self._deadlines.left_s(deadline),
        )
        if beat.refusal:
            # Schedules from before stay. Nothing else would send their runs.
            raise Conflict(
                f"Cyme takes over no periodic task of {app.name}, because {beat.refusal}. Keep its "
                f"beat running, or run it in one instance: cyme create instance {app.name}-beat "
                f"-a {app.name} arguments=-B"
            )
        if beat.entries and not app.follows_beat:
            beat = replace(beat, entries=self._with_sent_runs(app, beat.entries, beat.source))
        taken = self._write(app, beat, dry_run=dry_run, caller=caller, timeout_s=timeout_s)
        if not dry_run:  # a dry run wrote nothing, so the entries must be read again
            self._read[app.name] = loaded, beat.version
        why = "this hook runs only in beat, and Cyme does not call it"
        return [
            *taken,
            *(TakenOver(entry=it, name="", done="stops", why=why) for it in beat.stopping),
        ]

    def _with_sent_runs(
        self, app: App, entries: Sequence[BeatEntry], source: str
    ) -> tuple[BeatEntry, ...]:
        """Bring the entries up to date with the runs that the task history has."""
        now = self._clock.wall()
        names = names_of([entry.name for entry in entries])
        by_task: dict[str, list[tuple[BeatEntry, float]]] = {}
        for entry in (each for each in entries if not (each.once or each.at)):
            blank = self._schedules.blank(app, names[entry.name])
            with suppress(InvalidRequest):  # the comparison reports it
                schedule = schedule_of(entry, blank, source=source, is_followed=False, now=now)
                if due := missed_run(schedule, now):
                    by_task.setdefault(entry.task, []).append((entry, due))
        deadline = self._deadlines.after(HISTORY_TIMEOUT_S)
        sent: dict[str, float] = {}
        with suppress(Unavailable, DeadlineExceeded):  # then beat's own record counts
            for task, missed in by_task.items():
                dues = {entry.name: due for entry, due in missed}
                arrivals = self._arrivals(app, task, min(dues.values()) - EARLY_S_MAX, deadline)
                sent |= {name: dues[name] for name in sent_runs(missed, arrivals)}
        return tuple(replace(it, since=sent.get(it.name, it.since)) for it in entries)

    def _arrivals(self, app: App, task: str, since: float, deadline: float) -> list[float]:
        """Return when the tasks of a name arrived that beat may have sent."""
        wanted = TaskFilter(apps=(app.name,), names=(task,), since=since, limit=ARRIVALS_MAX)
        tasks = self._task_reports.recent(wanted, timeout_s=self._deadlines.left_s(deadline))
        own = (each for each in tasks if not (each.parent or is_run_id(each.uuid)))
        return [at for each in own if (at := each.sent_at or each.received_at)]

    def _write(
        self, app: App, beat: BeatSchedule, *, dry_run: bool, caller: Caller, timeout_s: float
    ) -> list[TakenOver]:
        """Make an app's schedules match its application. Schedules that users created stay."""
        if beat.entries is None:
            return []
        deadline = self._deadlines.after(timeout_s)
        with self._writes.holding_app(app.name, deadline, alone=True):
            stored_app = self._find.app(app.name)
            # Stamp the app first. Runs from before the schedules were created are not Cyme's.
            app_records = (
                []
                if stored_app.follows_beat
                else [self._writes.next_version(stored_app, follows_beat=True)]
            )
            taken, records = self._compared(stored_app, beat)
            if dry_run:
                return taken
            self._writes.commit([*app_records, *records], deadline)
        self._log_taken(app, taken, caller)
        return taken

    def _compared(self, app: App, beat: BeatSchedule) -> tuple[list[TakenOver], list[Record]]:
        """Return the outcome for each entry, and the records to commit."""
        now = self._clock.wall()
        before = {each.name: each for each in self._records.schedules_of(app.name)}
        taken: list[TakenOver] = []
        records: list[Record] = []
        names = names_of([entry.name for entry in beat.entries or ()])
        for entry in beat.entries or ():
            name = names[entry.name]
            existing = before.get(name)
            try:
                after = schedule_of(
                    entry,
                    existing or self._schedules.blank(app, name),
                    source=beat.source,
                    is_followed=app.follows_beat,
                    now=now,
                )
                missed = missed_run(after, now) if existing is None else None
            except InvalidRequest as exc:
                why = exc.detail
                taken.append(TakenOver(entry=entry.name, name=name, done="refused", why=why))
                continue  # its schedule, if any, stays in ``before`` and is deleted
            before.pop(name, None)
            done = "kept" if after is existing else "created" if existing is None else "changed"
            hook = plan_of(after.message).hook
            why = f"the application sends each run: {hook}" if hook else ""
            taken.append(TakenOver(entry=entry.name, name=name, done=done, why=why, missed=missed))
            if existing is None:
                records.append(self._schedules.as_created(after))
            elif after is not existing:
                records.append(self._writes.next_version(after))
        gone = [each for each in before.values() if each.source]
        refused = {each.name for each in taken if each.done == "refused"}
        taken += [
            TakenOver(entry=each.name, name=each.name, done="deleted")
            for each in gone
            if each.name not in refused
        ]
        return taken, [*records, *map(self._writes.tombstone, gone)]

    def _note_runs(self, app: App, timeout_s: float) -> None:
        """Write the time of each schedule's last run to the tables of django-celery-beat."""
        noted_at = self._noted.get(app.name, 0.0)
        now = self._clock.wall() - LATE_S_MAX
        if now < noted_at + NOTE_PERIOD_S:
            return
        ran: dict[str, float] = {}
        for each in self._records.schedules_of(app.name):
            due = last_due(each, now, 1) if each.source == "django" else []
            if due and due[0] > noted_at:
                row = row_of(each.message)
                ran |= {row: due[0]} if row else {}  # entries defined in code have no row
        if ran:
            source = self._applications.sender_of(app, timeout_s)
            self._gateway.note_beat_runs(source, ran, timeout_s=timeout_s)
        self._noted[app.name] = now

    def _log_taken(self, app: App, taken: Sequence[TakenOver], caller: Caller) -> None:
        for done in ("created", "changed", "deleted"):
            names = [each.name for each in taken if each.done == done]
            if names:
                what = f"schedule {names[0]!r}" if len(names) == 1 else f"{len(names)} schedules"
                self._writes.record(
                    f"schedule.{done}",
                    caller,
                    f"{what} {done}",
                    app=app.name,
                    schedules=names[:LISTED_MAX],
                )
        self._log_refused(app, {each.entry: each.why for each in taken if each.done == "refused"})

    def _log_refused(self, app: App, refused: Mapping[str, str]) -> None:
        """Record each refusal once. The key ``""`` means that changes cannot be detected."""
        before = self._refused.get(app.name, {})
        self._refused[app.name] = refused
        new = [entry for entry, why in refused.items() if before.get(entry) != why]
        if new:
            why = f"'cyme take-over {app.name} --dry-run' shows why"
            what = f"{len(new)} entries of beat are not sent: {why}"
            if new == [""]:
                what = f"changes to its schedules are not detected: {refused['']}"
            elif len(new) == 1:
                what = f"the entry {new[0]!r} of beat is not sent: {refused[new[0]]}"
            self._journal.record("schedule.refused", what, app=app.name, schedules=new[:LISTED_MAX])
