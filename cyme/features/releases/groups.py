"""Which instances of an app a release restarts, and which of them are of one kind."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from cyme.application.launch import explicit_spec
from cyme.models.records import (
    App,
    Instance,
    Release,
    ReleaseKind,
)


def enabled(app: App, instances: Iterable[Instance]) -> list[Instance]:
    """Return the instances of an app that are enabled."""
    return [each for each in instances if explicit_spec(each, app).is_enabled is not False]


def loading(app: App, release: Release, instances: Sequence[Instance]) -> Sequence[Instance]:
    """Return the instances whose branches load a release: for a stopped app, the stopped ones."""
    return enabled(app, instances) or (instances if release.kind is ReleaseKind.DEPLOY else ())


def group_of(instance: Instance, queues: Iterable[str]) -> str:
    """Return the kind of a worker, in words: its queues, and its own pool or code if it has any."""
    own = instance.spec
    traits = filter(None, (own.pool, own.celery_app, own.workdir, own.python))
    return " with ".join(["+".join(sorted(queues)) or "no queue", *traits])
