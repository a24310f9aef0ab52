"""Use cases of the limits of a task type: seen and changed in the workers that run."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from functools import cache
from itertools import chain
from typing import Final

from msgspec import Struct

from cyme.brokers.keys import broker_key
from cyme.brokers.monitors import Brokers
from cyme.controller.applications import Applications
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import Conflict, CymeError, InvalidRequest, NotFound, Remedy
from cyme.models.access import Caller, Role, require
from cyme.models.records import Broker
from cyme.peers.remote import remote
from cyme.values import replace
from cyme.watching.workers.use_cases import Workers

#: What workers report and accept of a task, as Celery names it.
LIMITS: Final = ("rate_limit", "time_limit", "soft_time_limit")

#: So many workers of an app are asked; the others have the same application.
ASKED_MAX: Final = 32

LIMIT_REPLY_TIMEOUT_S: Final = 2.0

#: Celery's answer from a worker that does not have the task.
_UNKNOWN_TASK: Final = "unknown task"

_REGISTERED = re.compile(r"(?P<name>.*?)(?: \[(?P<limits>[^\]]*)\])?", re.DOTALL)


class TaskType(Struct, frozen=True, kw_only=True):
    """A task of an application."""

    name: str
    limits: Mapping[str, str]  # those of ``LIMITS`` that it has, as its workers write them
    #: Those that are not the same in all workers; ``limits`` has one of the values.
    differing: tuple[str, ...] = ()
    workers: int = 0
    lacking: int = 0  # the workers that answered and do not have it
    silent: int = 0  # after a change: the workers that were asked and did not confirm it


class TaskLimits(UseCases):
    def __init__(
        self, context: Context, applications: Applications, brokers: Brokers, workers: Workers
    ) -> None:
        super().__init__(context)
        self._applications = applications
        self._brokers = brokers
        self._workers = workers

    def list(self, app: str, *, timeout_s: float) -> Sequence[TaskType]:
        """Return the tasks of an app's application, with their limits as running workers report."""
        record = self._find.app(app)
        with suppress(CymeError):  # an application that cannot be loaded has no tasks
            self._applications.insist_on(record, timeout_s)
        application = self._find_application(None, record)
        names = application.tasks if application is not None else ()
        types_by_name = {name: TaskType(name=name, limits={}) for name in names}
        return sorted(
            (types_by_name | self._ask(app, timeout_s)).values(), key=lambda task: task.name
        )

    def _ask(self, app: str, timeout_s: float) -> dict[str, TaskType]:
        """Return the tasks that workers know, by name."""
        return {task.name: task for task in chain(*self._ask_leaders(app, timeout_s))}

    def _ask_leaders(self, app: str, timeout_s: float) -> Sequence[Sequence[TaskType]]:
        leaders = self._leaders.of(self._nodes(app))
        answers = self._peers.ask_all(leaders, self.task_types_here, timeout_s=timeout_s, app=app)
        return tuple(answers.values())

    @remote(writes=False)
    def task_types_here(self, app: str, *, timeout_s: float) -> tuple[TaskType, ...]:
        """Return the tasks that workers report on the brokers whose events this branch reads."""
        limits_by_task: dict[str, list[Mapping[str, str]]] = {}
        asked = {"taskinfoitems": list(LIMITS)}
        answers = self._answers(app, "registered", asked, timeout_s, ASKED_MAX)
        lists = [answer for answer in answers if isinstance(answer, list)]
        read = cache(limits_in)  # most workers report the same lines
        for lines in lists:
            for line in lines:
                name, limits = read(str(line))
                limits_by_task.setdefault(name, []).append(limits)
        return tuple(
            _task_type(name, limits, len(lists)) for name, limits in sorted(limits_by_task.items())
        )

    def change(
        self,
        app: str,
        name: str,
        changes: Mapping[str, str | float | None],
        *,
        caller: Caller,
        timeout_s: float,
    ) -> TaskType:
        """Change limits of a task in all workers of an app; it lasts until they restart.

        ``changes`` are those of ``LIMITS`` that are to change, None for none. Returns the task as
        its workers report then.
        """
        require(caller, Role.OPERATOR, "change limits of tasks")
        self._find.app(app)
        if not self._nodes(app):
            raise Conflict(f"The app {app!r} has no worker to apply the limits to.")
        types_before = self._ask(app, timeout_s)
        if name not in types_before:
            raise NotFound.of("task", name, Remedy("list-task-names", app))
        limits = {**dict.fromkeys(LIMITS), **types_before[name].limits, **changes}
        commands: dict[str, dict[str, object]] = {}
        if "rate_limit" in changes:
            commands["rate_limit"] = {"task_name": name, "rate_limit": limits["rate_limit"] or "0"}
        if changes.keys() & {"time_limit", "soft_time_limit"}:
            # Celery sets both, or takes one of them away.
            hard, soft = (_seconds(limits[each]) for each in ("time_limit", "soft_time_limit"))
            commands["time_limit"] = {"task_name": name, "hard": hard, "soft": soft}
        for leader in self._leaders.of(self._nodes(app)):
            self._peers.ask(
                leader,
                self.limit_task_here,
                app=app,
                commands=commands,
                caller=caller,
                timeout_s=timeout_s,
            )
        text = ", ".join(f"{limit} {value or 'none'}" for limit, value in changes.items())
        self._writes.record("tasks.limited", caller, f"{name}: {text}, set", app=app, task=name)
        parts = self._ask_leaders(app, timeout_s)
        types_after = {task.name: task for task in chain(*parts)}
        task = types_after.get(name, replace(types_before[name], workers=0))
        answered = sum(
            max((kind.workers + kind.lacking for kind in part), default=0) for part in parts
        )
        asked = sum(min(len(nodes), ASKED_MAX) for nodes in self._nodes(app).values())
        return replace(task, silent=max(0, asked - answered))

    @remote(writes=True)
    def limit_task_here(
        self,
        app: str,
        commands: Mapping[str, Mapping[str, object]],
        *,
        caller: Caller,
        timeout_s: float,
    ) -> None:
        """Give the workers of an app the commands that change limits of a task."""
        require(caller, Role.OPERATOR, "change limits of tasks")
        for command, arguments in commands.items():
            if command not in LIMITS:
                raise InvalidRequest.of("command", f"{command!r} changes no limit")
            for answer in self._answers(app, command, arguments, timeout_s):
                error = answer.get("error") if isinstance(answer, dict) else None
                if error is not None and error != _UNKNOWN_TASK:
                    raise InvalidRequest.of(command, str(error))

    def _answers(
        self,
        app: str,
        command: str,
        arguments: Mapping[str, object],
        timeout_s: float,
        workers_max: int | None = None,
    ) -> Iterator[object]:
        """Yield what workers answer on the brokers whose events this branch reads."""
        nodes = self._nodes(app)
        answer_s = min(LIMIT_REPLY_TIMEOUT_S, timeout_s)
        for broker in self._leaders.asked_about(nodes):
            ask = self._brokers.control(broker).ask
            asked = nodes[broker][:workers_max]
            yield from ask(asked, command, arguments, timeout_s=answer_s).values()

    def _nodes(self, app: str) -> Mapping[Broker, Sequence[str]]:
        nodes: dict[str, tuple[Broker, list[str]]] = {}
        if self._workers.is_watched_app(app):
            broker = self._workers.watched_broker
            known = self._workers.unsupervised_on(broker)
            if watched := [each.node for each in known if each.app == app and each.answers]:
                nodes[broker_key(broker)] = broker, watched
        for instance in self._records.instances_of(app):
            if self._find.effective(instance).is_enabled is not False:
                broker = self._find.broker_of(instance)
                _, names = nodes.setdefault(broker_key(broker), (broker, []))
                names.append(instance.node)
        return dict(nodes.values())


def limits_in(line: str) -> tuple[str, Mapping[str, str]]:
    """Read how ``celery inspect registered`` writes a task: ``name [rate_limit=10/m ...]``."""
    match = _REGISTERED.fullmatch(line)
    assert match is not None
    pairs = (each.partition("=") for each in (match["limits"] or "").split())
    return match["name"], {name: value for name, _, value in pairs if name in LIMITS}


def _task_type(name: str, reported: Sequence[Mapping[str, str]], answered: int) -> TaskType:
    differing = [limit for limit in LIMITS if len({each.get(limit) for each in reported}) > 1]
    return TaskType(
        name=name,
        limits=reported[0],
        differing=tuple(differing),
        workers=len(reported),
        lacking=answered - len(reported),
    )


def _seconds(value: object) -> float | None:
    return None if value is None else float(str(value))
