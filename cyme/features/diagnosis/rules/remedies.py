"""Remedies as data: the page makes a button of one, and the command prints its command line."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum
from shlex import quote
from typing import Final


class Action(StrEnum):
    """What a remedy does."""

    START = "start"
    RESTART = "restart"
    RESTART_NOW = "restart-now"
    RESTART_APP = "restart-app"
    SCALE = "scale"
    RESUME = "resume"
    CONSUME = "consume"
    DECLARE_AND_CONSUME = "declare-and-consume"
    CANCEL = "cancel"
    RETRY = "retry"
    STACK = "stack"
    LOGS = "logs"
    TEST_ALERTS = "test-alerts"
    FAILED_TASKS = "failed-tasks"
    DESCRIBE_INSTANCE = "describe-instance"
    DESCRIBE_APP = "describe-app"
    DESCRIBE_BRANCH = "describe-branch"
    DESCRIBE_QUEUE = "describe-queue"
    DESCRIBE_SCHEDULE = "describe-schedule"


_COMMANDS: Final = {
    Action.START: "cyme start {instances}",
    Action.RESTART: "cyme restart {instances}",
    Action.RESTART_NOW: "cyme restart {instances} --stop-timeout 0",
    Action.RESTART_APP: "cyme restart -a {app} --all",
    Action.SCALE: "cyme scale {app} {size} --like {instances}",
    Action.RESUME: "cyme resume {queue} -a {app}",
    Action.CONSUME: "cyme create consumer {instances} {queue}",
    Action.DECLARE_AND_CONSUME: (
        "cyme create queue {queue} -a {app} && cyme create consumer {instances} {queue}"
    ),
    Action.CANCEL: "cyme cancel {task}",
    Action.RETRY: "cyme retry {task}",
    Action.STACK: "cyme stack {task_or_instance}",
    Action.TEST_ALERTS: "cyme alert-target test",
    Action.LOGS: "cyme logs {instances}",
    Action.FAILED_TASKS: "cyme get tasks --state FAILURE --name {name}",
    Action.DESCRIBE_INSTANCE: "cyme describe instance {instances}",
    Action.DESCRIBE_APP: "cyme describe app {app}",
    Action.DESCRIBE_BRANCH: "cyme describe branch {branch}",
    Action.DESCRIBE_QUEUE: "cyme describe queue {queue} -a {app}",
    Action.DESCRIBE_SCHEDULE: "cyme describe schedule {name} -a {app}",
}


@dataclass(frozen=True, slots=True)
class Remedy:
    """An action and its arguments; the arguments that it does not take are empty.

    Attributes:
        action: An ``Action``; a text, so that an action of a later release can be read.
        task: The id of a task.
        name: The name of a task or of a schedule.
        size: The number of instances that the app is scaled to.
    """

    action: str
    app: str = ""
    instances: tuple[str, ...] = ()
    queue: str = ""
    task: str = ""
    branch: str = ""
    name: str = ""
    size: int | None = None

    @property
    def command(self) -> str:
        """The command line. Names are quoted, since any sender of a task can choose them."""
        instances = " ".join(map(quote, self.instances)) or "INSTANCE"
        return _COMMANDS[Action(self.action)].format(
            app=quote(self.app or "APP"),
            instances=instances,
            queue=quote(self.queue),
            task=quote(self.task),
            task_or_instance=quote(self.task) if self.task else instances,
            branch=quote(self.branch),
            name=quote(self.name),
            size=self.size,
        )
