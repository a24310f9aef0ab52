"""Use cases of one watched worker: read its details, and send it Celery's commands.

Cyme keeps no record of such a worker, so a change lasts until the worker restarts. Instances are
refused: their supervisor would undo the change.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final

from msgspec import Struct

from cyme.brokers.answers import QUESTIONS, held_tasks
from cyme.brokers.monitors import Brokers
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import Conflict, DeadlineExceeded
from cyme.models.access import Caller, Role, require
from cyme.models.inspection import TASKS_MAX, HeldTask, Holding
from cyme.watching.limits.per_worker import LIMITS, limits_in
from cyme.watching.watch.rules import arguments_of
from cyme.watching.workers.use_cases import Workers

#: A worker has this long to answer one question, and to perform a command, in seconds.
WATCHED_REPLY_TIMEOUT_S: Final = 5.0
COMMAND_TIMEOUT_S: Final = 10.0
#: A question to several workers waits this long for the silent ones, in seconds.
INSPECT_TIMEOUT_S: Final = 2.0

#: A worker copies the time limits of its tasks when it connects, and when its pool restarts.
_LATER: Final = "; Celery applies them after pool_restart"


class WorkerDetails(Struct, frozen=True, kw_only=True):
    """A worker's answers. ``stats`` and ``conf`` may contain secrets."""

    node: str
    stats: Mapping[str, Any]
    queues: Sequence[Mapping[str, Any]]
    registered: Mapping[str, Mapping[str, str]]  # the limits of each task
    active: Sequence[HeldTask]
    reserved: Sequence[HeldTask]
    scheduled: Sequence[HeldTask]
    revoked: Sequence[str]
    conf: Mapping[str, Any]


class WatchedWorkers(UseCases):
    def __init__(self, context: Context, workers: Workers, brokers: Brokers) -> None:
        super().__init__(context)
        self._workers = workers
        self._brokers = brokers

    def details(self, node: str) -> WorkerDetails:
        self._check(node)
        stats = self._ask(node, "stats", {})
        queues = _list(self._ask(node, "active_queues", {}))
        registered = _list(self._ask(node, "registered", {"taskinfoitems": list(LIMITS)}))
        return WorkerDetails(
            node=node,
            stats=_map(stats),
            queues=[_map(each) for each in queues],
            registered=dict(limits_in(str(line)) for line in registered),
            active=self._tasks(node, Holding.ACTIVE),
            reserved=self._tasks(node, Holding.RESERVED),
            scheduled=self._tasks(node, Holding.SCHEDULED),
            revoked=[str(each) for each in _list(self._ask(node, "revoked", {}))[-TASKS_MAX:]],
            conf=_map(self._ask(node, "conf", {})),
        )

    def inspect(self, nodes: Sequence[str], questions: Sequence[str]) -> dict[str, dict[str, Any]]:
        """Return the answers to ``celery inspect`` by worker and question. They may have secrets.

        A worker that misses one question gets no further ones.
        """
        control = self._brokers.control(self._workers.watched_broker)
        by_node: dict[str, dict[str, Any]] = {}
        for question in questions:
            if not nodes:
                break
            arguments = QUESTIONS[question] if question == Holding.ACTIVE else {}
            answers = control.ask(nodes, question, arguments, timeout_s=INSPECT_TIMEOUT_S)
            nodes = list(answers)
            for node, answer in answers.items():
                by_node.setdefault(node, {})[question] = answer
        return by_node

    def revoke(self, uuid: str, *, signal: str | None, caller: Caller) -> None:
        """Broadcast Celery's ``revoke``; a running task gets ``signal``. No queue is searched."""
        require(caller, Role.OPERATOR, "revoke tasks")
        arguments = {"task_id": uuid, "terminate": signal is not None, "signal": signal}
        control = self._brokers.control(self._workers.watched_broker)
        control.tell_all("revoke", arguments, timeout_s=COMMAND_TIMEOUT_S)
        self._writes.record("tasks.cancelled", caller, f"task {uuid} revoked")

    def control(
        self, node: str, command: str, given: Mapping[str, object], *, caller: Caller
    ) -> str:
        """Send a command of ``rules.COMMANDS``, and return the worker's answer.

        Raises:
            Conflict: The worker refuses the command.
        """
        require(caller, Role.OPERATOR, "control workers")
        arguments = arguments_of(command, given)
        self._check(node)
        self._ask(node, "ping", {})  # so that a mistyped name is no success of ``shutdown``
        if command == "shutdown":  # a worker does not answer to it
            self._brokers.control(self._workers.watched_broker).shutdown([node], timeout_s=0.0)
            answer = {"ok": "it ends when its running tasks have finished"}
        else:
            answer = _map(self._ask(node, command, arguments, COMMAND_TIMEOUT_S))
        if "error" in answer:
            raise Conflict(f"The worker {node} refused {command}: {answer['error']}")
        words = " ".join([command, *(f"{name}={value}" for name, value in arguments.items())])
        self._writes.record("worker.controlled", caller, f"{words} sent to {node}", node=node)
        self._workers.expire(self._workers.watched_broker)
        return f"{answer.get('ok', '')}{_LATER if command == 'time_limit' else ''}"

    def _check(self, node: str) -> None:
        if not self._workers.is_watched(self._workers.watched_broker):
            raise Conflict("This branch watches no workers. Start one with 'cyme watch'.")
        if self._workers.is_supervised(node):
            name = node.partition("@")[0]
            raise Conflict(f"{node} is the worker of the instance {name!r}; use that instance.")

    def _tasks(self, node: str, holding: Holding) -> Sequence[HeldTask]:
        reply = self._ask(node, holding.value, QUESTIONS[holding.value])
        return held_tasks(reply, holding)[:TASKS_MAX]

    def _ask(
        self,
        node: str,
        command: str,
        arguments: Mapping[str, object],
        timeout_s: float = WATCHED_REPLY_TIMEOUT_S,
    ) -> object:
        control = self._brokers.control(self._workers.watched_broker)
        answers = control.ask([node], command, arguments, timeout_s=timeout_s)
        if node not in answers:
            raise DeadlineExceeded(
                f"No worker named {node!r} answered to {command} within {timeout_s:g} s. It may be "
                "busy or gone."
            )
        return answers[node]


def _map(answer: object) -> dict[str, Any]:
    return answer if isinstance(answer, dict) else {}


def _list(answer: object) -> list[Any]:
    return answer if isinstance(answer, list) else []
