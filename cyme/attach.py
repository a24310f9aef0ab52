"""Attaches a worker that a platform starts: the worker gets the additions that need no supervisor.

An application imports this module beside its Celery app, or names it in ``--include``. The import
only connects a signal, so it changes nothing in a web process.
"""

from __future__ import annotations

import os
import sys
from typing import Any

from celery.signals import worker_init


def _on_worker_init(sender: Any, **_: object) -> None:
    program = sys.modules.get("celery.apps.worker")
    if program is None or not isinstance(sender, program.Worker):
        return  # an embedded worker, as in a test, shares its process with other code
    if "CYME_WORKER" in os.environ:
        return  # its branch brings the additions, in the branch's own version

    from cyme.inside.worker import additions  # noqa: PLC0415 - only a worker needs it

    additions.attach(sender)


# Both distributions have this module. With one id, only the first import connects.
worker_init.connect(_on_worker_init, dispatch_uid="cyme-attach")
