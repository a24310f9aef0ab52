"""Which instances of an app a release restarts, and which of them are of one kind."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from cyme.models.names import group_name, is_stand_in
from cyme.models.records import (
    App,
    BranchId,
    Instance,
    Release,
    ReleaseKind,
    WorkerSpec,
)
from cyme.models.releases import by_name


def enabled(app: App, instances: Iterable[Instance]) -> list[Instance]:
    """Return the instances of an app that are enabled."""
    # A release asks this many times a second, and ``explicit_spec`` would merge all settings.
    accepted = (True,) if app.spec.is_enabled is False else (True, None)
    return [each for each in instances if each.spec.is_enabled in accepted]


def loading(
    app: App, release: Release, instances: Sequence[Instance]
) -> dict[BranchId, set[WorkerSpec]]:
    """Return the branches that load a release, each with the own settings of its instances.

    Without an enabled instance, a deploy is loaded where a worker may start later.
    """
    chosen = enabled(app, instances)
    specs: dict[BranchId, set[WorkerSpec]] = {}
    if release.kind is ReleaseKind.DEPLOY and _only_stand_ins(chosen):
        chosen = list(instances)  # the stopped ones too
        # Without any, the app's defaults are loaded on the branches that have the code.
        if release.trial and _only_stand_ins(chosen):
            specs = {BranchId(name): {WorkerSpec()} for name in by_name(release.after.deployed)}
        if release.shipment and not chosen:
            specs = {BranchId(each.branch): {WorkerSpec()} for each in release.shipment.builds}
    for each in chosen:
        specs.setdefault(each.owner, set()).add(each.spec)
    return specs


def _only_stand_ins(instances: Iterable[Instance]) -> bool:
    return all(is_stand_in(each.name, each.queues) for each in instances)


def kind_of(instance: Instance, queues: Iterable[str]) -> str:
    """Return the kind of a worker, in words: its group, and its own pool or code if it has any."""
    own = instance.spec
    traits = filter(None, (own.pool, own.celery_app, own.worker_command, own.workdir, own.python))
    return " with ".join([group_name(queues) or "no queue", *traits])
