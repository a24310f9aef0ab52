"""Records the memory of a worker just before its first task.

The branch first measures a worker about a second after its start. By then a task may have
allocated much, and the branch would conclude that no fresh worker fits under ``max_memory``.
"""

from __future__ import annotations

import json
import os
from contextlib import suppress
from typing import Any

from celery.signals import task_received

from cyme.inside.other_user import own_file
from cyme.inside.worker.hooks import Hooks
from cyme.worker_protocol import system


def install(hooks: Hooks) -> None:
    hooks.connect(task_received, _on_first_task)


def _on_first_task(sender: Any, **_: object) -> None:
    task_received.disconnect(_on_first_task)
    pids = dict.fromkeys((os.getpid(), *sender.pool.info.get("processes", ())))
    rollups = {pid: text for pid in pids if (text := system.memory_rollup(pid)) is not None}
    with suppress(OSError):  # the branch then uses its own measurement
        own_file("worker.fresh").write_text(json.dumps(rollups), "ascii")
