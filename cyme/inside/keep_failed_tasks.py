"""Lets a worker that Cyme did not start keep the messages of its failed tasks, for ``cyme retry``.

An application imports this module in its settings, and needs nothing else::

    import cyme.inside.keep_failed_tasks

The import only connects a signal, so it costs a web process nothing.
"""

from __future__ import annotations

from typing import Any

from celery.signals import worker_init


def _on_worker_init(sender: Any, **_: object) -> None:
    from cyme.inside.worker import additions  # noqa: PLC0415 - only a worker needs it

    additions.install_alone(sender, "failed-tasks")


worker_init.connect(_on_worker_init)
