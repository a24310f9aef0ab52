"""Use cases that report on tasks: totals, lists, and single tasks.

Cyme knows tasks from worker events, which the event leader of each broker collects. Other branches
ask the leader. For older tasks they ask all branches, because any may have been the leader then. A
branch that does not answer in time is left out. ``late_branches`` names it, and ``missing_periods``
reports what that costs.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from functools import reduce
from itertools import chain, islice
from typing import Any, Final, TypeVar

from cyme.base.greenlets.cooperation import cooperatively
from cyme.base.text.words import counted, listed
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import NotFound, Unavailable
from cyme.models.figures.vitals import TaskTotals
from cyme.models.records import App, BranchId, Instance
from cyme.models.tasks import TaskState
from cyme.peers.late_branches import late_branches, note_late
from cyme.peers.remote import remote
from cyme.values import replace
from cyme.watching.attempts.attempt import Attempt
from cyme.watching.attempts.reruns import UNDONE, is_closed, note_on
from cyme.watching.attempts.snapshot import VALUES, TaskSnapshot
from cyme.watching.attempts.states import STATES
from cyme.watching.attempts.timeline import timeline
from cyme.watching.collecting.monitor import TaskMonitor
from cyme.watching.ledger.throughput import merged_totals
from cyme.watching.listing.filters import (
    CURED,
    LIMIT_MAX,
    TaskCount,
    TaskFilter,
    by_state,
    matcher,
)
from cyme.watching.listing.merging import (
    PAGE_MAX,
    FoundTasks,
    OwnTasks,
    TaskList,
    completed,
    count_in_reply,
    found_tasks,
    latest_by_id,
    task_list,
)
from cyme.watching.listing.positions import first_position, position_of
from cyme.watching.performance.run_times import RunTimes
from cyme.watching.performance.worker_releases import certain_release_at
from cyme.watching.tasks.failure_groups import failure_id
from cyme.watching.tasks.reach import GAPS_COUNTED_MAX

#: The timeout for all branches to answer, in seconds.
TASK_QUERY_TIMEOUT_S: Final = 2.0

#: The most tasks that one bulk action selects, the size of the first page, the timeout for a page,
#: and the pause for other greenlets after it. Times are in seconds.
SELECTED_MAX: Final = 50_000
FOUND_AT_A_TIME: Final = 250
FIND_S: Final = 10.0
YIELD_S: Final = 0.002

#: Limits for looking up runtimes in the history: task names, tasks for each name, and the timeout
#: for each name in seconds.
LOOKED_UP_NAMES_MAX: Final = 5
LOOKED_UP_TASKS_MAX: Final = 50
LOOK_UP_S: Final = 0.2

#: A count checks this many of each branch's newest tasks without success for a later row.
RECHECKED_MAX: Final = 500

T = TypeVar("T")


def _age(task: TaskSnapshot) -> float:
    return task.at


class TaskReports(UseCases):
    def __init__(self, context: Context, telemetry: TaskMonitor) -> None:
        super().__init__(context)
        self._telemetry = telemetry

    @remote(writes=False)
    def task_totals_here(self) -> TaskTotals:
        """Return the recent task totals that this branch collected; empty if it collected none."""
        now = self._clock.wall()
        ledgers = self._telemetry.collecting.ledgers().values()
        return merged_totals(each.totals(now) for each in ledgers)

    def recent(
        self, wanted: TaskFilter, *, timeout_s: float = TASK_QUERY_TIMEOUT_S
    ) -> list[TaskSnapshot]:
        """Return the matching tasks from all branches, the newest first."""
        return list(self.page(wanted, timeout_s=timeout_s).tasks)

    def page(self, wanted: TaskFilter, *, timeout_s: float = TASK_QUERY_TIMEOUT_S) -> TaskList:
        """Return a page of matching tasks, and the cursor of the next page."""
        if wanted.failure is not None:
            matches = list(self.matching(replace(wanted, limit=wanted.limit + 1)))
            tasks = tuple(matches[: wanted.limit])
            cursor = position_of(tasks[-1].at, tasks[-1].uuid) if matches[wanted.limit :] else None
            return TaskList(tasks=tasks, cursor=cursor)
        parts: Mapping[BranchId, FoundTasks | OwnTasks] = self._peers.ask_all(
            self._members.ids(),
            self.find_tasks_here,
            timeout_s=timeout_s,
            own=self._own_tasks,
            wanted=wanted,
            limit=wanted.limit,
        )
        note_late(branch for branch, part in parts.items() if part.is_late)
        merged = task_list(parts.values(), wanted)
        is_one_file = len(parts) == 1 and not self._telemetry.copies.has_several_volumes()
        is_newest = wanted == TaskFilter(limit=wanted.limit)
        if is_one_file or (is_newest and all(each.name for each in merged.tasks)):
            return merged
        return replace(merged, tasks=self.up_to_date(merged.tasks, wanted, timeout_s))

    def absent_branches(self) -> list[BranchId]:
        """Return the branches that have failed or left with a part that no other branch has."""
        needed = self._telemetry.copies.needed()
        return [each for each in needed if each != self._peers.here and self._peers.is_absent(each)]

    def up_to_date(
        self, tasks: Sequence[TaskSnapshot], wanted: TaskFilter, timeout_s: float
    ) -> tuple[TaskSnapshot, ...]:
        """Refresh tasks from all branches, and drop those that no longer match.

        A branch that stopped collecting after a task started lists it as running for ever. The
        branch that saw the task end does not list it, because there it does not match the filter.
        """
        unsure = [task.uuid for task in tasks if task.state != TaskState.SUCCESS or not task.name]
        snapshots: dict[str, TaskSnapshot] = {}
        for at in range(0, len(unsure), LIMIT_MAX):  # more may not fit into an answer
            snapshots |= self.snapshots(unsure[at : at + LIMIT_MAX], timeout_s=timeout_s)
        latest = (snapshots.get(task.uuid, task) for task in tasks)
        # A later snapshot may lack the arguments that its task was found by.
        recheck = replace(wanted, text=None) if wanted.in_arguments else wanted
        matches = matcher(recheck, self._telemetry.locate)
        return tuple(task for task in latest if matches(task))

    def count(self, wanted: TaskFilter) -> TaskCount:
        """Count the matching tasks."""
        parts = self._ask_all(self.task_counts_here, filters=(wanted,))
        return self._total(wanted, list(chain(*parts)))

    def note_on_unknown_queues(self, wanted: TaskFilter) -> str:
        """Explain which tasks a filter by queue cannot find; empty if there are none."""
        if not wanted.queues:
            return ""
        unknown = self.count(replace(wanted, queues=("",))).count
        if not unknown:
            return ""
        return (
            f"The queue of {counted(unknown, 'other task')} is not known, because plain workers "
            "do not report it. Set task_send_sent_event in the senders, or attach the workers."
        )

    def count_states(self, wanted: TaskFilter, *, all_open: bool = False) -> dict[str, TaskCount]:
        """Count the tasks of each state that match the other criteria of a filter."""
        filters = by_state(wanted, self._clock.wall(), all_open=all_open)
        parts = list(self._ask_all(self.task_counts_here, filters=tuple(filters.values())))
        return {
            state: self._total(each, [part[at] for part in parts])
            for at, (state, each) in enumerate(filters.items())
        }

    def _total(self, wanted: TaskFilter, parts: Sequence[TaskCount]) -> TaskCount:
        is_exact = len(parts) > len(self._peers.others()) and all(each.is_exact for each in parts)
        count = sum(each.count for each in parts)
        if count and self._telemetry.copies.has_several_volumes():
            count -= self._outdated_rows(wanted)
        return TaskCount(max(0, count), is_exact)

    def _outdated_rows(self, wanted: TaskFilter) -> int:
        """Count the matching rows that are too many, because another volume has a later one.

        A leader that dies leaves such rows, and so does a failed task that is sent again later.
        """
        states = tuple(set(wanted.states or STATES.values()) - {TaskState.SUCCESS, CURED})
        if not states:
            return 0
        unsure = replace(wanted, states=states)
        parts = self._ask_all(self.find_tasks_here, wanted=unsure, limit=RECHECKED_MAX)
        rows = [task for part in parts for task in part.tasks]
        if not rows:
            return 0
        times = {task.uuid: task.at for task in sorted(rows, key=_age)}
        parts = self._ask_all(self.later_tasks_here, times=times)
        later = [task for part in parts for task in part.tasks]
        latest = latest_by_id([*rows, *later])
        recheck = replace(wanted, text=None) if wanted.in_arguments else wanted
        matches = matcher(recheck, self._telemetry.locate)
        # A later row may match only with the name of the earlier one, which then counts for it.
        moved = {task.uuid for task in later}
        staying = sum(uuid not in moved or matches(task) for uuid, task in latest.items())
        return len(rows) + sum(map(matches, later)) - staying

    @remote(writes=False)
    def later_tasks_here(self, times: Mapping[str, float], *, timeout_s: float) -> FoundTasks:
        """Return the rows that this branch has of tasks after given times, as they count."""
        rows = self._telemetry.queries.rows(list(times), timeout_s=timeout_s)
        later = [it for it in rows if first_position(it.at) > first_position(times[it.uuid])]
        return found_tasks(later, is_whole=True)

    @remote(writes=False)
    def count_tasks_here(self, wanted: TaskFilter, *, timeout_s: float) -> TaskCount:
        """Only Cyme 0.7 makes this call."""
        return self._telemetry.known.counts([wanted], timeout_s=timeout_s)[0]

    @remote(writes=False)
    def task_counts_here(
        self, filters: tuple[TaskFilter, ...], *, timeout_s: float
    ) -> tuple[TaskCount, ...]:
        return tuple(self._telemetry.known.counts(filters, timeout_s=timeout_s))

    def with_gaps(self, wanted: TaskFilter) -> list[TaskSnapshot]:
        """Return the newest tasks of a filter whose arguments are recorded only in part."""
        if not self.keeps_arguments():
            return []
        return list(self.page(replace(wanted, has_gap=True, limit=GAPS_COUNTED_MAX)).tasks)

    def keeps_arguments(self) -> bool:
        """Return whether any task's arguments are recorded."""
        records: Iterable[App | Instance] = chain(self._records.apps(), self._records.instances())
        return any(each.spec.show_arguments for each in records)

    def why_without_values(self, task: TaskSnapshot) -> str:
        """Return a sentence on why the history lacks the arguments or the result of a task."""
        if task.url:
            return "The history has only the address of a queued URL."
        if task.app and not self._telemetry.values.shows_arguments(task.app, task.instance):
            return (
                f"Cyme does not record the arguments and results of {task.app}. 'cyme set app "
                f"{task.app} show_arguments=true' records those of new tasks."
            )
        if task.state == TaskState.PENDING and not task.received_at:
            return "No worker has reported this task yet."
        return "The task ran before Cyme recorded this, or its event did not arrive."

    def apps_without_arguments(self) -> list[str]:
        """Return the apps that have tasks whose arguments are not recorded.

        An app without an application runs only queued URLs, which a search finds by their URL.
        """
        apps = {app.name: app.spec for app in self._records.apps()}
        watched = self._telemetry.watched_apps
        unrecorded = {
            name
            for name, spec in apps.items()
            if (spec.application_name or name in watched) and not spec.show_arguments
        }
        for instance in self._records.instances():
            own = instance.spec
            of_app = apps.get(instance.app, instance.spec)
            is_shown = of_app.show_arguments if own.show_arguments is None else own.show_arguments
            if (own.application_name or of_app.application_name) and not is_shown:
                unrecorded.add(instance.app)
        return sorted(unrecorded)

    def matching(self, wanted: TaskFilter) -> Iterator[TaskSnapshot]:
        """Yield the matching tasks, the newest first, up to the filter's limit.

        A slow branch is asked once more. After that, ``late_branches`` names it.
        """
        if wanted.failure is not None:
            states = wanted.states or (str(TaskState.FAILURE),)
            every = replace(wanted, failure=None, states=states, limit=SELECTED_MAX, is_brief=True)
            members = (each for each in self.matching(every) if failure_id(each) == wanted.failure)
            yield from self._with_values(islice(self.still_open(members), wanted.limit))
            return
        left = min(wanted.limit, SELECTED_MAX)
        slow: set[BranchId] = set()
        at_a_time = FOUND_AT_A_TIME
        while left > 0:
            some = replace(wanted, limit=min(left, at_a_time))
            with late_branches(is_private=True) as late:
                page = self.page(some, timeout_s=FIND_S)
            if not late <= slow:  # a page without a branch would skip its tasks, or end the list
                slow |= late
                continue
            note_late(late)
            yield from cooperatively(page.tasks)
            if page.cursor is None:
                return
            left -= len(page.tasks)
            wanted = replace(wanted, cursor=page.cursor)
            # Each page is a search of its own, so pages grow as long as they fit into an answer.
            at_a_time = min(4 * at_a_time, max(FOUND_AT_A_TIME, count_in_reply(page.tasks)))

    def _with_values(self, tasks: Iterator[TaskSnapshot]) -> Iterator[TaskSnapshot]:
        """Add to brief tasks what they lack."""
        while some := list(islice(tasks, FOUND_AT_A_TIME)):
            whole = self.snapshots([each.uuid for each in some], timeout_s=FIND_S)
            for task in some:
                source = whole.get(task.uuid, task)
                yield replace(task, **{name: getattr(source, name) for name in VALUES})

    def still_open(self, tasks: Iterable[TaskSnapshot]) -> Iterator[TaskSnapshot]:
        """Yield the tasks, but for the failures that an operator has run again."""
        rest = iter(tasks)
        while some := list(islice(rest, PAGE_MAX)):
            notes, _ = self.operators_notes([it.uuid for it in some if it.state in UNDONE])
            yield from (each for each in some if not is_closed(notes.get(each.uuid, ()), each))

    def successor_of(self, task: TaskSnapshot) -> str | None:
        """Return the new id under which an operator has run a task's failure again, if any."""
        notes, _ = self.operators_notes([task.uuid] if task.state in UNDONE else [])
        note = note_on(notes.get(task.uuid, ()), task)
        return None if note is None or note.is_unconfirmed else note.next_uuid

    def operators_notes(self, uuids: Sequence[str]) -> tuple[dict[str, list[Attempt]], bool]:
        """Return the notes on the reruns of some tasks, and whether all histories were read."""
        if not uuids:
            return {}, True
        needed = self._telemetry.copies.needed()
        call = self.operators_notes_here
        parts = self._peers.ask_all(needed, call, timeout_s=FIND_S, uuids=tuple(uuids))
        by_id: dict[str, list[Attempt]] = {}
        for notes, _ in parts.values():
            for note in notes:
                by_id.setdefault(note.uuid, []).append(note)
        return by_id, sum(is_whole for _, is_whole in parts.values()) == len(needed)

    @remote(writes=False, since=(0, 8))
    def operators_notes_here(
        self, uuids: tuple[str, ...], *, timeout_s: float
    ) -> tuple[tuple[Attempt, ...], bool]:
        notes, is_whole = self._telemetry.queries.notes(uuids, timeout_s=timeout_s)
        return tuple(notes), is_whole

    @remote(writes=False)
    def find_tasks_here(self, wanted: TaskFilter, limit: int, *, timeout_s: float) -> FoundTasks:
        """Return the matching tasks that this branch knows, the newest first.

        Finished tasks are known for as long as the history keeps them.
        """
        own = self._own_tasks(wanted, limit, timeout_s=timeout_s)
        return replace(found_tasks(own.tasks, is_whole=own.is_whole), is_late=own.is_late)

    def _own_tasks(self, wanted: TaskFilter, limit: int, *, timeout_s: float) -> OwnTasks:
        limit = min(max(0, limit), PAGE_MAX)
        found = self._telemetry.known.search(wanted, limit, timeout_s=timeout_s)
        return OwnTasks(tasks=found.tasks, is_whole=len(found.tasks) < limit, is_late=found.is_late)

    def find(self, uuid: str, *, timeout_s: float = TASK_QUERY_TIMEOUT_S) -> TaskSnapshot:
        """Return what the branches know of a task.

        Raises:
            NotFound: No branch knows it.
            Unavailable: A branch that may know it did not answer in time.
        """
        collecting = self._telemetry.collecting
        seen: list[TaskSnapshot] = []
        answered: set[BranchId] = set()
        # Most requests are for a task of the last hour. A source that is slow is asked again.
        for branches in (collecting.sources(), set(self._members.ids())):
            asked = sorted(branches - answered)
            answers = self._peers.ask_all(
                asked, self.task_sightings_here, timeout_s=timeout_s / 2, uuids=(uuid,)
            )
            answered |= answers.keys()
            seen = sorted(chain(seen, *answers.values()), key=_age)
            if any(each.name for each in seen) and (
                seen[-1].state == TaskState.SUCCESS or collecting.knows_sources_since(seen[-1].at)
            ):
                break
        if seen:
            return reduce(lambda earlier, each: completed(each, earlier), seen)
        if silent := sorted(set(self._peers.present()) - answered):
            raise Unavailable(
                f"It is not known whether there is a task {uuid!r}, because the task history of "
                f"{listed(silent)} did not answer in time. Try again.",
                retry_after_s=TASK_QUERY_TIMEOUT_S,
            )
        raise NotFound.of(
            "task",
            uuid,
            "Cyme knows a task only from worker events, and only for a limited time. "
            "'cyme get tasks' names the periods that the history lacks.",
        )

    def snapshot(self, uuid: str) -> TaskSnapshot | None:
        """Return a task as ``find`` does, or None. It is for actions that work without it too."""
        try:
            return self.find(uuid)
        except (NotFound, Unavailable):
            return None

    def snapshots(
        self, uuids: Sequence[str], *, timeout_s: float = TASK_QUERY_TIMEOUT_S
    ) -> Mapping[str, TaskSnapshot]:
        """Return the latest snapshot of each task, by id. Unknown tasks are left out."""
        parts = self._ask_all(self.task_sightings_here, timeout_s=timeout_s, uuids=tuple(uuids))
        return latest_by_id(chain.from_iterable(parts))

    @remote(writes=False)
    def task_sightings_here(
        self, uuids: tuple[str, ...], *, timeout_s: float
    ) -> tuple[TaskSnapshot, ...]:
        return tuple(self._telemetry.known.find(uuids, timeout_s=timeout_s))

    @remote(writes=False)
    def task_sighting_here(self, uuid: str, *, timeout_s: float) -> TaskSnapshot | None:
        """Only Cyme 0.7 makes this call."""
        return next(iter(self._telemetry.known.find((uuid,), timeout_s=timeout_s)), None)

    def attempts(self, task: TaskSnapshot) -> tuple[list[Attempt], bool]:
        """Return the attempts of a task, and whether all histories could be read."""
        needed = self._telemetry.copies.needed()
        parts = self._peers.ask_all(
            needed, self.task_attempts_here, timeout_s=TASK_QUERY_TIMEOUT_S, uuid=task.uuid
        )
        records = [each for some, _ in parts.values() for each in some]
        are_whole = sum(is_whole for _, is_whole in parts.values()) == len(needed)
        return [self._numbered(each) for each in timeline(task, records)], are_whole

    def _numbered(self, attempt: Attempt) -> Attempt:
        where = self._telemetry.locate(attempt.worker or "")
        if where.app is None or where.instance is None:
            return attempt
        releases = self._records.releases_of(where.app)
        number = certain_release_at(attempt.at, where.instance, releases)
        return replace(attempt, release_number=number)

    @remote(writes=False)
    def task_attempts_here(
        self, uuid: str, *, timeout_s: float
    ) -> tuple[tuple[Attempt, ...], bool]:
        records, is_whole = self._telemetry.queries.attempts(uuid, timeout_s=timeout_s)
        return tuple(records), is_whole

    def without_news(self, since: Mapping[str, float]) -> set[str]:
        """Return the tasks of which every branch confirms that it saw nothing after given times."""
        needed = self._telemetry.copies.needed()
        call = self.tasks_without_news_here
        parts = self._peers.ask_all(needed, call, timeout_s=TASK_QUERY_TIMEOUT_S, since=since)
        return set(since).intersection(*parts.values()) if len(parts) == len(needed) else set()

    @remote(writes=False)
    def tasks_without_news_here(
        self, since: Mapping[str, float], *, timeout_s: float
    ) -> tuple[str, ...]:
        return tuple(self._telemetry.queries.without_news(since, timeout_s=timeout_s))

    def usual_s(self, names: Collection[str]) -> Mapping[str, float]:
        """Return the typical runtime of tasks with some names, in seconds.

        The runtimes come from their baselines, or else from the history.
        """
        runtimes_by_name = {
            name: stats.run_s.usual.typical
            for ledger in self._telemetry.collecting.ledgers().values()
            for name in names
            if (stats := ledger.outcomes.by_name.get(name)) and stats.run_s.usual.count
        }
        for name in sorted(set(names) - runtimes_by_name.keys())[:LOOKED_UP_NAMES_MAX]:
            task_filter = TaskFilter(names=(name,), states=("SUCCESS",))
            successes = self._telemetry.known.search(
                task_filter, LOOKED_UP_TASKS_MAX, timeout_s=LOOK_UP_S
            ).tasks
            runtimes = [each.runtime_s for each in successes if each.runtime_s is not None]
            if runtimes:
                runtimes_by_name[name] = RunTimes.of(runtimes).typical_s
        return runtimes_by_name

    def _ask_all(
        self,
        perform: Callable[..., T],
        /,
        *,
        timeout_s: float = TASK_QUERY_TIMEOUT_S,
        **arguments: Any,
    ) -> Iterable[T]:
        """Return the answers of all branches, as any of them may once have collected events."""
        everyone = self._members.ids()
        return self._peers.ask_all(everyone, perform, timeout_s=timeout_s, **arguments).values()
