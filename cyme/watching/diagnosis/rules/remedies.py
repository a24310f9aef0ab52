"""Remedies as data: the page makes a button of one, and the command prints its command line.

A finding carries its command line too. So an older branch, client or page shows a remedy whose
action it does not know. The lines of other programs are here too, so that a test runs each of them.
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import Enum, StrEnum
from shlex import join, quote
from typing import Final

from msgspec import Struct


class RemedyAction(StrEnum):
    """What a remedy does."""

    START = "start"
    RESTART = "restart"
    RESTART_NOW = "restart-now"
    RESTART_APP = "restart-app"
    SCALE = "scale"
    SCALE_MAX = "scale-max"
    LIMIT_AT_ONCE = "limit-at-once"
    LIMIT_TOTAL = "limit-total"
    LIMIT_RATE = "limit-rate"
    TAKE_OVER = "take-over"
    RESUME = "resume"
    CONSUME = "consume"
    DECLARE_AND_CONSUME = "declare-and-consume"
    ADD_CONSUMER = "add-consumer"
    CANCEL = "cancel"
    TERMINATE = "terminate"
    RETRY = "retry"
    ROLLBACK = "rollback"
    CONTINUE = "continue"
    STACK = "stack"
    LOGS = "logs"
    TEST_ALERTS = "test-alerts"
    FAILED_TASKS = "failed-tasks"
    UNKNOWN_TASKS = "unknown-tasks"
    LOST_TASKS = "lost-tasks"
    DESCRIBE_INSTANCE = "describe-instance"
    DESCRIBE_TASK = "describe-task"
    DESCRIBE_APP = "describe-app"
    DESCRIBE_BRANCH = "describe-branch"
    DESCRIBE_QUEUE = "describe-queue"
    DESCRIBE_SCHEDULE = "describe-schedule"


_COMMANDS: Final = {
    RemedyAction.START: "cyme start {instances}",
    RemedyAction.RESTART: "cyme restart {instances}",
    RemedyAction.RESTART_NOW: "cyme restart {instances} --stop-timeout 0",
    RemedyAction.RESTART_APP: "cyme restart -a {app} --all --yes",
    RemedyAction.SCALE: "cyme scale {app} {size} --like {instances}",
    RemedyAction.SCALE_MAX: "cyme scale {app} --max {size}{group}",
    RemedyAction.LIMIT_AT_ONCE: "cyme limit {name} -a {app} --at-once {size}",
    RemedyAction.LIMIT_TOTAL: "cyme limit {name} -a {app} --total {size}",
    RemedyAction.LIMIT_RATE: "cyme limit {name} -a {app} --rate {size}/m",
    RemedyAction.TAKE_OVER: "cyme take-over {app}",
    RemedyAction.RESUME: "cyme resume {queue} -a {app}",
    RemedyAction.CONSUME: "cyme create consumer {instances} {queue}",
    RemedyAction.DECLARE_AND_CONSUME: (
        "cyme create queue {queue} -a {app} && cyme create consumer {instances} {queue}"
    ),
    RemedyAction.ADD_CONSUMER: "cyme control {instances} add_consumer queue={queue}",
    RemedyAction.CANCEL: "cyme cancel {task}",
    RemedyAction.TERMINATE: "cyme cancel {tasks} --terminate",
    RemedyAction.RETRY: "cyme retry -a {app} --name {name} --since {size}m --yes",
    RemedyAction.ROLLBACK: "cyme rollback {app} --release {size}",
    RemedyAction.CONTINUE: "cyme continue {continues}",
    RemedyAction.STACK: "cyme stack {task_or_instance}",
    RemedyAction.TEST_ALERTS: "cyme alert-target test",
    RemedyAction.LOGS: "cyme logs {instances}",
    RemedyAction.FAILED_TASKS: "cyme get tasks --state FAILURE --name {name}",
    RemedyAction.LOST_TASKS: "cyme get tasks --state LOST --name {name}",
    RemedyAction.UNKNOWN_TASKS: "cyme get tasks --state UNKNOWN --name {name}",
    RemedyAction.DESCRIBE_INSTANCE: "cyme describe instance {instances}",
    RemedyAction.DESCRIBE_TASK: "cyme describe task {task}",
    RemedyAction.DESCRIBE_APP: "cyme describe app {app}",
    RemedyAction.DESCRIBE_BRANCH: "cyme describe branch {branch}",
    RemedyAction.DESCRIBE_QUEUE: "cyme describe queue {queue} -a {app}",
    RemedyAction.DESCRIBE_SCHEDULE: "cyme describe schedule {name} -a {app}",
}

#: The commands for an app that has no instance yet.
_WITHOUT_INSTANCE: Final = {
    RemedyAction.CONSUME: "cyme create instance -a {app} --queues {queue}",
    RemedyAction.DECLARE_AND_CONSUME: (
        "cyme create queue {queue} -a {app} && cyme create instance -a {app} --queues {queue}"
    ),
}

#: The commands for a finding whose app is not known.
_WITHOUT_APP: Final = {
    RemedyAction.DESCRIBE_APP: "cyme get apps",
    RemedyAction.DESCRIBE_QUEUE: "cyme get queues",
}


class Remedy(Struct, frozen=True):
    """An action and its arguments; the arguments that it does not take are empty.

    Attributes:
        action: An ``RemedyAction``; a text, so that an action of a later release can be read.
        queue: A queue, or those of a scaled group with commas.
        task: The id of a task; ``tasks`` has the ids if it takes several.
        name: The name of a task or of a schedule.
        size: The number of instances that the app is scaled to, the value of a limit, the
            number of a release, or the minutes that a retry looks back.
    """

    action: str
    app: str = ""
    instances: tuple[str, ...] = ()
    queue: str = ""
    task: str = ""
    branch: str = ""
    name: str = ""
    size: int | None = None
    tasks: tuple[str, ...] = ()

    @property
    def command(self) -> str:
        """The command line. Names are quoted, since any sender of a task can choose them."""
        instances = " ".join(map(quote, self.instances))
        commands = _COMMANDS if self.instances else _COMMANDS | _WITHOUT_INSTANCE
        commands = commands if self.app else commands | _WITHOUT_APP
        return commands[RemedyAction(self.action)].format(
            app=quote(self.app),
            instances=instances,
            queue=quote(self.queue),
            task=quote(self.task),
            tasks=" ".join(map(quote, self.tasks)),
            continues=" && cyme continue ".join(map(quote, self.tasks)),
            group=f" --queues {quote(self.queue)}" if self.queue else "",
            task_or_instance=quote(self.task) if self.task else instances,
            branch=quote(self.branch),
            name=quote(self.name),
            size=self.size,
        )


#: ``--askpass`` would read the password from a pipe. So the shell asks, and exports it.
_ASKING: Final = (
    "(printf Password:; stty -echo; IFS= read -r REDISCLI_AUTH; stty echo; "
    "export REDISCLI_AUTH; {})"
)


class ToolLine(Enum):
    """A line for the shell. ``{redis}`` stands for ``redis-cli`` with the broker's address.

    The tools of RabbitMQ get no address: a URL does not name the node, and they need its cookie.
    """

    REDIS_MEMORY = "{redis} info memory"
    REDIS_DISK = "{redis} info persistence"
    REDIS_ROLE = "{redis} info replication"
    LARGEST_KEYS = "{redis} -n {database} --bigkeys"
    RAISE_MAXMEMORY = "{redis} config set maxmemory {megabytes}mb"
    SPARE_QUEUES = "{redis} config set maxmemory-policy volatile-lru"
    KEEP_DATA = "{redis} config set appendonly yes"
    #: A sender chooses the id in a key. ``--no-raw`` quotes the key, so that it stays one word.
    EXPIRE_RESULTS = (
        "{redis} -n {database} --no-raw --scan --pattern '*celery-task-meta-*' | "
        "sed 's/.*/EXPIRE & {seconds}/' | {redis} -n {database}"
    )
    ALARMS = "rabbitmq-diagnostics alarms"
    NODES = "rabbitmqctl cluster_status"
    CONSUMERS = "rabbitmqctl list_consumers -p {host}"
    POLICIES = "rabbitmqctl list_policies -p {host}"
    #: Cyme cannot read the timeout, so the line keeps a longer one. Erlang sorts ``undefined``,
    #: which means no timeout, after all numbers.
    RAISE_CONSUMER_TIMEOUT = (
        "rabbitmqctl eval 'application:set_env(rabbit, consumer_timeout, max({milliseconds}, "
        "application:get_env(rabbit, consumer_timeout, undefined))).'"
    )
    BEATS = "pgrep -af 'celery.* (beat|--beat|-B)([] ]|$)'"

    def at(self, address: Sequence[str] = (), **values: object) -> str:
        """Return the line. It is empty if it needs an address, and that is not known."""
        if "{redis}" in self.value and not address:
            return ""
        asks_first = "--askpass" in address and self.value.count("{redis}") > 1
        options = [each for each in address if not (asks_first and each == "--askpass")]
        quoted = {name: quote(str(value)) for name, value in values.items()}
        line = self.value.format(redis=join(["redis-cli", *options]), **quoted)
        return _ASKING.format(line) if asks_first else line
