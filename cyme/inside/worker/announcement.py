"""Reports who a worker is, which additions it has, and why it lacks the others."""

from __future__ import annotations

import logging
import os
from typing import Any

from celery import __version__, bootsteps

from cyme.inside.worker.hooks import Hooks, Points
from cyme.worker_protocol.additions import (
    ANNOUNCEMENT_KEY,
    APP_VARIABLE,
    BROKER_FAULTS_KEY,
    CONTAINER_KEY,
    DISABLED_KEY,
    GROUP_VARIABLE,
    MISSING_KEY,
    STATED_QUEUES_MAX,
    WORKER_DIRECT,
    described,
)
from cyme.worker_protocol.containers import OwnContainer

logger = logging.getLogger(__name__)


def attached_app() -> str:
    """Return the app of this worker if it is attached. An instance may only inherit the name."""
    return "" if "CYME_WORKER" in os.environ else os.environ.get(APP_VARIABLE, "")


def statement(app: Any, points: Points) -> list[object]:
    """Return what a worker states with its events. Its queues are those that outlive it."""
    queues = app.amqp.queues.consume_from.values()
    shared = (each.name for each in queues if not (each.auto_delete or each.exclusive))
    lasting = sorted(name for name in shared if not name.endswith(WORKER_DIRECT))
    if len(lasting) > STATED_QUEUES_MAX:  # some of them would name another group
        lasting = []
    group = os.environ.get(GROUP_VARIABLE, "")
    return [points.identity, attached_app(), group, points.release, lasting]


class Additions:
    """What a worker has and lacks.

    Attributes:
        missing: The reason for each addition that it lacks.
        disabled: The names that the user has switched off.
    """

    def __init__(self, disabled: list[str]) -> None:
        self.installed: list[str] = []
        self.missing: dict[str, str] = {}
        self.disabled = disabled

    def leave_out(self, name: str, reason: str) -> None:
        """Note that a running worker has lost an addition."""
        self.missing[name] = reason
        self.log_missing(name)

    def log_missing(self, name: str) -> None:
        text = described(name, self.missing[name])
        if name in self.disabled:
            logger.info("Cyme: %s", text)
        else:
            logger.warning("Cyme: %s. The worker has Celery %s.", text, __version__)


def announce(hooks: Hooks, additions: Additions) -> None:
    hooks.add_step(
        "worker", Announcement, additions=additions, points=hooks.points, container=OwnContainer()
    )


class Announcement(bootsteps.StartStopStep):  # type: ignore[misc]
    """A step of the worker. Its ``info`` becomes part of the answer to ``stats``."""

    additions: Additions
    points: Points
    container: OwnContainer

    def start(self, _worker: Any) -> None:
        for name in self.additions.missing:
            self.additions.log_missing(name)

    def info(self, _worker: Any) -> dict[str, object]:
        additions = self.additions
        disabled = [name for name in additions.missing if name in additions.disabled]
        missing = {**additions.missing, **self.points.faults}
        announcement = {
            "identity": self.points.identity,
            "app": os.environ.get(APP_VARIABLE, ""),
            "group": os.environ.get(GROUP_VARIABLE, ""),
            "release": self.points.release,
            "celery": __version__,
            "additions": [name for name in additions.installed if name not in missing],
            "pauses_tasks": True,  # or a branch of 0.7 warns that this worker ignores pauses
        }
        return {
            ANNOUNCEMENT_KEY: announcement,
            CONTAINER_KEY: self.container.report(),
            MISSING_KEY: missing,
            DISABLED_KEY: disabled,
            BROKER_FAULTS_KEY: {**dict.fromkeys(self.points.faults, ""), **self.points.refusals},
        }
