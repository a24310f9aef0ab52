"""Which branches prepare a bundle, and which bundles they keep. Releases come latest first."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace

from cyme.models.branches import BranchInfo
from cyme.models.records import App, Instance, Release, ReleaseState, WorkerSpec
from cyme.models.releases import OPEN

#: The bundles of this many completed releases of an app stay.
KEPT_MAX = 5


def could_run(branch: BranchInfo, spec: WorkerSpec, instances: Sequence[Instance]) -> bool:
    """Return whether a branch has an instance of an app, or may get one."""
    if any(each.owner == branch.id for each in instances):
        return True
    if branch.drained or not branch.instances_max:
        return False
    demands = {spec.labels, *(each.spec.labels for each in instances if each.spec.labels)}
    return any(set(labels or ()) <= set(branch.labels) for labels in demands)


def needed(
    app: App, releases: Sequence[Release], instances: Iterable[Instance]
) -> list[WorkerSpec]:
    """Return the specs whose bundles a worker may start with now, or after one rollback."""
    specs = [each.after.spec for each in releases[:1] if each.state in OPEN]
    specs += [app.spec, *(each.spec.over(app.spec) for each in instances if each.spec.bundle)]
    # An earlier bundle is built with today's variables, because an index's password may be new.
    specs += [
        replace(app.spec, bundle=each.before.spec.bundle)
        for each in (*releases[:1], *_completed(releases)[:1])
    ]
    return [each for each in specs if each.bundle is not None]


def kept(app: App, releases: Sequence[Release], instances: Iterable[Instance]) -> set[str]:
    """Return the bundles of an app that stay, even if no process uses them."""
    completed = dict.fromkeys(each.after.spec.bundle for each in _completed(releases))
    specs = [*needed(app, releases, instances), *(each.after.spec for each in releases[:1])]
    return set(filter(None, [*list(completed)[:KEPT_MAX], *(each.bundle for each in specs)]))


def _completed(releases: Sequence[Release]) -> list[Release]:
    return [each for each in releases if each.state is ReleaseState.DONE]
