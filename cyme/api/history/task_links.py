"""The links from a task to the team's tools, such as its log."""

from __future__ import annotations

from collections.abc import Iterable

from cyme.api.service.service import Service
from cyme.models.parameters.links import expanded, period_values
from cyme.models.tasks import TaskState
from cyme.watching.attempts.snapshot import TaskSnapshot

_OPEN_STATES = frozenset(each.value for each in TaskState if not each.is_final)


def links_of(
    service: Service, task: TaskSnapshot, earlier: Iterable[float | None]
) -> dict[str, str]:
    """Return the URLs for a task, by name. Their period also covers the ``earlier`` moments."""
    templates = _templates(service, task)
    if not templates:
        return {}
    moments = [task.sent_at, task.received_at, task.started_at, task.at, *earlier]
    if task.state in _OPEN_STATES:
        moments.append(service.events.now())
    known = [each for each in moments if each is not None]
    values = {
        "id": task.uuid,
        "name": task.name,
        "app": task.app,
        "queue": task.queue,
        "worker": task.worker,
        "host": task.worker.rpartition("@")[2],
        "release": task.release,
    }
    return expanded(templates, values | period_values(min(known), max(known)))


def _templates(service: Service, task: TaskSnapshot) -> dict[str, str]:
    """Return the links of the watch, and over them those of the task's instance or else its app."""
    records = service.parts.records
    owners = records.instance(task.instance or ""), records.app(task.app or "")
    own = next((it.spec.links for it in owners if it and it.spec.links is not None), ())
    return dict([*service.parts.watch_links, *own])
