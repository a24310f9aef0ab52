"""Schedules: periodic tasks, when they run next, and how their last runs went."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Self, TypedDict, Unpack

from cyme.client.messages import path_of
from cyme.client.models import Field, Model
from cyme.client.replies.apps import ScheduleInfo, TakenOverInfo
from cyme.client.sections import Section
from cyme.client.tasks import Task


@dataclass(frozen=True, slots=True)
class NextRun:
    """A future run of a schedule."""

    at: datetime
    note: str  # what is special about it, such as a change of summer time; mostly empty


@dataclass(frozen=True, slots=True)
class PastRun:
    """A run that was due. ``state`` is None if no branch has a record of its task."""

    due: datetime
    uuid: str  # the id of the task
    state: str | None
    delay_s: float | None  # until a worker took it
    runtime_s: float | None
    exception: str | None


def _next_runs(value: Sequence[Mapping[str, Any]]) -> tuple[NextRun, ...]:
    return tuple(NextRun(datetime.fromisoformat(each["at"]), each["note"]) for each in value)


def _past_runs(value: Sequence[Mapping[str, Any]]) -> tuple[PastRun, ...]:
    return tuple(
        PastRun(
            due=datetime.fromisoformat(each["due"]),
            uuid=each["uuid"],
            state=each["state"],
            delay_s=each["delay_s"],
            runtime_s=each["runtime_s"],
            exception=each["exception"],
        )
        for each in value
    )


class ScheduleOptions(TypedDict, total=False):
    """The parameters of a schedule that ``add`` takes by name only."""

    queue: str | None
    priority: int | None
    expires: float | None
    solar: str | None
    at: str | None
    timezone: str | None
    missed: str | None
    overlap: str | None
    is_enabled: bool | None


class ScheduleChanges(ScheduleOptions, total=False):
    """All parameters of a schedule."""

    task: str | None
    args: Sequence[Any] | None
    kwargs: Mapping[str, Any] | None
    cron: str | None
    every: float | None


class Schedule(Model):
    """A periodic task; ``cron``, ``every``, ``solar`` or ``at`` sets when it is sent."""

    kind = "Schedule"
    _shape = ScheduleInfo
    info: ScheduleInfo

    task: Field[str] = Field("The name of the task.")
    args: Field[Sequence[Any] | None] = Field("Its positional arguments; None for a viewer.")
    kwargs: Field[Mapping[str, Any] | None] = Field("Its keyword arguments; None for a viewer.")
    queue: Field[str | None] = Field("Its queue; by default, the application's route.")
    priority: Field[int | None] = Field("Its priority.")
    expires: Field[float | None] = Field("A run is discarded after so many seconds.")
    cron: Field[str | None] = Field("Minute, hour, day, month and day of the week.")
    every: Field[float | None] = Field("Seconds between two runs.")
    solar: Field[str | None] = Field("A solar event, with latitude and longitude.")
    at: Field[str | None] = Field("A time, for a task that is sent once.")
    timezone: Field[str] = Field("The time zone of ``cron`` and ``at``.")
    missed: Field[str] = Field("Whether a missed run is sent late: ``once``, ``skip``.")
    overlap: Field[str] = Field("Whether runs may overlap: ``allow``, ``skip``.")
    is_enabled: Field[bool] = Field("Whether it runs; False while it is paused.")
    source: Field[str] = Field(
        "The source that the schedule follows: ``application``, or usually empty."
    )
    hook: Field[str] = Field("Why the application sends each run itself; usually empty.")
    trouble: Field[str] = Field("The finding about its runs; usually empty.")
    next_runs: Field[tuple[NextRun, ...]] = Field("The next runs, the earliest first.", _next_runs)
    last_runs: Field[tuple[PastRun, ...]] = Field("The last runs, the latest first.", _past_runs)
    last_success: Field[PastRun | None] = Field(
        "The latest run that has succeeded. None if none is found, and in a list of schedules.",
        lambda run: _past_runs([run])[0] if run else None,
    )

    @property
    def app(self) -> str:
        return self._path[0]

    def update(self, *, if_match: str | None = None, **changes: Unpack[ScheduleChanges]) -> Self:  # type: ignore[override]
        """Change parameters, and return the schedule. None resets a parameter."""
        return super().update(if_match=if_match, **changes)

    def run(self) -> Task:
        """Send the schedule's task now, and return the task. Regular runs do not change."""
        task_info = self._calls.info("POST", path_of(*self._path, "run"), is_idempotent=False)
        return Task(self._calls, self.app, str(task_info["uuid"]), task_info)

    def pause(self) -> None:
        """Pause the schedule until it is resumed. It does not catch up on the missed runs."""
        self._calls.ask("POST", path_of(*self._path, "pause"))

    def resume(self) -> None:
        """Resume the schedule."""
        self._calls.ask("POST", path_of(*self._path, "resume"))


class Schedules(Section[Schedule]):
    """The schedules of an app."""

    model = Schedule

    def add(
        self,
        name: str,
        task: str | None = None,
        args: Sequence[Any] | None = None,
        kwargs: Mapping[str, Any] | None = None,
        nowait: bool = False,
        *,
        cron: str | None = None,
        every: float | None = None,
        must_be_new: bool = False,
        if_match: str | None = None,
        **options: Unpack[ScheduleOptions],
    ) -> Schedule:
        """Create or change a schedule, and return it.

        Args:
            args: The task's positional arguments; they must be JSON-serializable.
            kwargs: The task's keyword arguments; they must be JSON-serializable.
            cron: When it runs: ``30 2 * * mon-fri``.
            every: The seconds between two runs, instead of ``cron``.
            options: ``timezone``, ``queue``, ``priority``, ``expires``, ``missed``, ``overlap``,
                ``solar``, ``is_enabled``.
        """
        members = {
            "task": task,
            "args": None if args is None else list(args),
            "kwargs": kwargs,
            "cron": cron,
            "every": every,
            **options,
        }
        return self._put(name, members, nowait=nowait, must_be_new=must_be_new, if_match=if_match)

    def take_over(self, *, dry_run: bool = False) -> list[TakenOverInfo]:
        """Take over the periodic tasks of Celery beat; return the outcome for each entry."""
        path = path_of(*self._path, "take-over")
        return self._calls.read_all(TakenOverInfo, "POST", path, query={"dry_run": dry_run})
