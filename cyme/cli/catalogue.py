"""The commands and their summaries. It imports no command, so the overview prints quickly."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple


class Entry(NamedTuple):
    """A command. Its module in ``cyme.cli.commands`` defaults to the command's name."""

    summary: str
    module: str | None = None


#: The sections up to "Connect" apply to a watch, so they speak of workers, queues and tasks.
SECTIONS: Mapping[str, Mapping[str, Entry]] = {
    "Look": {
        "watch": Entry("Monitor the workers that you already run."),
        "flower": Entry("Watch with Flower's options, API and metrics."),
        "why": Entry("Find out why a queue is stuck, and how to fix it."),
        "review": Entry("Name the mistakes that the traffic shows, before they do harm."),
        "status": Entry("Show the health of workers and queues, and their problems."),
        "get": Entry("List workers, queues, tasks, failures, schedules and more."),
        "describe": Entry("Show the details of an object."),
        "top": Entry("Show the queues and the rates of tasks, live."),
        "rank": Entry("Rank tasks by time, processor time, memory or change."),
        "stack": Entry("Show where in its code a running task is.", "why"),
        "events": Entry("Show or follow what has happened, and why."),
        "inspect": Entry("Show the details of a watched worker.", "control"),
        "wait": Entry("Wait for a task, a queue, a release or another object."),
    },
    "Tasks and queues": {
        "retry": Entry("Run failed tasks again, as they were sent.", "tasks"),
        "correct": Entry("Send a failed task again, with corrected arguments.", "send"),
        "continue": Entry("Continue a chain, a group or a chord after a failure.", "tasks"),
        "send": Entry("Send a task of an application."),
        "cancel": Entry("Cancel tasks that have not finished.", "tasks"),
        "limit": Entry("Limit a task over all workers: at a time, in a period, per tenant."),
        "pause": Entry("Pause a queue or a schedule.", "queue"),
        "resume": Entry("Resume a queue or a schedule.", "queue"),
        "peek": Entry("Show the first tasks that wait in a queue.", "queue"),
        "purge": Entry("Delete the messages of a queue.", "queue"),
        "run": Entry("Run a schedule now, in addition to its regular runs.", "send"),
        "take-over": Entry("Take over an app's periodic tasks from Celery beat.", "send"),
    },
    "Create and change": {
        "create": Entry("Create a schedule, a queue or another object."),
        "set": Entry("Change the parameters of an app, a schedule or another object."),
        "delete": Entry("Delete schedules, limits, queues or other objects."),
        "control": Entry("Resize, limit or shut down a watched worker."),
        "mute": Entry("Accept a finding or an alert for a time."),
        "unmute": Entry("End a mute.", "mute"),
        "alert-target": Entry("Choose the chats that get alerts, and test them.", "alert_target"),
        "apply": Entry("Show the changes that a fleet file makes, and apply them.", "fleet"),
        "diff": Entry("Show what 'apply' would change.", "fleet"),
        "export": Entry("Write the current state as a file for 'apply'.", "fleet"),
    },
    "Connect": {
        "login": Entry("Log in, with an invitation or a token."),
        "context": Entry("Manage contexts: named URLs with their tokens."),
        "token": Entry("Create, list and revoke tokens."),
        "completion": Entry("Print a script for shell completion."),
        "shell": Entry("Start a Python shell with a connected client."),
        "help": Entry("Show the help of a command, or list all commands."),
        "version": Entry("Show the versions of this program and of the server."),
    },
    "Let Cyme run the workers": {
        "dev": Entry("Run the project in this directory, and reload it at each save."),
        "deploy": Entry("Roll out new code or settings; roll back if they fail."),
        "rollback": Entry("Roll back the last release of an app, or return to an earlier one."),
        "scale": Entry("Set the number of instances of an app."),
        "autoscale": Entry("Show or set the limits of an instance's concurrency.", "scale"),
        "logs": Entry("Show the logs of workers, from all branches."),
        "exec": Entry("Run a command in the code and the variables of an app.", "execute"),
        "queue": Entry("Queue a URL for a worker to request."),
        "start": Entry("Start instances.", "run"),
        "stop": Entry("Stop instances; they stay stopped until they are started.", "run"),
        "restart": Entry("Restart the workers of instances, gracefully.", "run"),
        "start-all": Entry("Start all instances of a branch.", "run"),
        "restart-all": Entry("Restart all instances of a branch.", "run"),
        "shutdown-all": Entry("Stop all instances of a branch.", "run"),
        "import": Entry("Translate systemd, supervisord, Procfile or compose files.", "importing"),
        "adopt": Entry("Replace a running Celery worker with an instance."),
    },
    "Manage a cluster": {
        "invite": Entry("Print the line that admits a colleague or a machine."),
        "move": Entry("Move an instance to another branch.", "place"),
        "drain": Entry("Move all instances off a branch, and give it no new ones.", "place"),
        "undrain": Entry("Let a drained branch accept instances again.", "place"),
        "rebalance": Entry("Spread instances evenly over the branches.", "place"),
        "backup": Entry("Save the whole cluster in a file, for 'cyme-branch restore'."),
        "rotate-secret": Entry("Change the cluster's secret while it runs.", "membership"),
        "cluster-address": Entry("Show or set the lasting name of the cluster.", "membership"),
    },
    "By noun (also as apps.add, instances.get, ...)": {
        "apps": Entry("List apps; add, get, delete.", "nouns"),
        "instances": Entry("List instances; add, get, delete, stats, autoscale.", "nouns"),
        "queues": Entry("List queues; add, get, delete.", "nouns"),
        "consumers": Entry("List an instance's queues; add, delete.", "nouns"),
        "branches": Entry("List branches; get.", "nouns"),
    },
}

#: What ``cyme --help`` shows. With the rest of that help, it fits 24 lines of 80 columns.
OVERVIEW: Mapping[str, Mapping[str, str]] = {
    "Start here": {
        "watch BROKER_URL": "Monitor the workers that you already run.",
        "flower": "Do the same with Flower's options, API and metrics.",
        "why": "Find out why a queue is stuck, and how to fix it.",
        "review": "Name the mistakes that the traffic shows.",
        "retry": "Run failed tasks again.",
    },
    "Every day": {
        "status, get, describe": "Show the health, list tasks and more, or show one.",
        "send, cancel, limit": "Send a task, cancel some, or limit their rate.",
        "pause, resume, purge": "Pause, resume or empty a queue.",
    },
    "Let Cyme run the workers": {
        "dev": "Run this project, and reload it at each save.",
        "deploy, rollback": "Ship this project to your machines, or undo that.",
        "scale, restart, logs": "Scale or restart the workers, or show their logs.",
    },
}

ENTRIES: Mapping[str, Entry] = {
    name: entry for section in SECTIONS.values() for name, entry in section.items()
}
#: Types that are commands too: ``cyme tasks`` is ``cyme get tasks``.
LISTS: Sequence[str] = ("tasks", "workers")
NAMES: Sequence[str] = (*ENTRIES, *LISTS)
