"""Reports a worker's app, group, release and additions, and why it lacks the other additions."""

from __future__ import annotations

import logging
import os
from collections.abc import Mapping
from typing import Any

from celery import __version__, bootsteps

from cyme.inside.worker.hooks import Hooks, Points
from cyme.worker_protocol.additions import (
    ANNOUNCEMENT_KEY,
    APP_VARIABLE,
    BROKER_FAULTS_KEY,
    DISABLED_KEY,
    GROUP_VARIABLE,
    MISSING_KEY,
    described,
)

logger = logging.getLogger(__name__)


def attached_app() -> str:
    """Return the app of this worker if it is attached. An instance may only inherit the name."""
    return "" if "CYME_WORKER" in os.environ else os.environ.get(APP_VARIABLE, "")


def announce(
    hooks: Hooks, installed: list[str], missing: Mapping[str, str], disabled: list[str]
) -> None:
    hooks.add_step(
        "worker",
        Announcement,
        installed=installed,
        missing=missing,
        disabled=disabled,
        points=hooks.points,
    )
    hooks.apply()


class Announcement(bootsteps.StartStopStep):  # type: ignore[misc]
    """A step of the worker. Its ``info`` becomes part of the answer to ``stats``."""

    installed: list[str]
    missing: Mapping[str, str]
    disabled: list[str]
    points: Points

    def start(self, _worker: Any) -> None:
        for name, reason in self.missing.items():
            level = logging.INFO if name in self.disabled else logging.WARNING
            logger.log(level, "Cyme: %s", described(name, reason))

    def info(self, _worker: Any) -> dict[str, object]:
        disabled = [name for name in self.missing if name in self.disabled]
        missing = {**self.missing, **self.points.faults}
        announcement = {
            "app": os.environ.get(APP_VARIABLE, ""),
            "group": os.environ.get(GROUP_VARIABLE, ""),
            "release": self.points.release,
            "celery": __version__,
            "additions": [name for name in self.installed if name not in missing],
            "pauses_tasks": True,
        }
        return {
            ANNOUNCEMENT_KEY: announcement,
            MISSING_KEY: missing,
            DISABLED_KEY: disabled,
            BROKER_FAULTS_KEY: {**dict.fromkeys(self.points.faults, ""), **self.points.refusals},
        }
