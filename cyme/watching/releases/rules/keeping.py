"""Which branches prepare a bundle, and which bundles they keep. Releases come latest first."""

from __future__ import annotations

from collections.abc import Sequence

from cyme.models.branches import BranchInfo
from cyme.models.records import App, Instance, Release, WorkerSpec
from cyme.models.releases import OPEN, last_change
from cyme.values import replace
from cyme.watching.releases.rules.retention import lasting


def could_run(branch: BranchInfo, spec: WorkerSpec, instances: Sequence[Instance]) -> bool:
    """Return whether a branch has an instance of an app, or may get one."""
    if any(each.owner == branch.id for each in instances):
        return True
    if branch.drained or not branch.instances_max:
        return False
    demands = {spec.labels, *(each.spec.labels for each in instances if each.spec.labels)}
    return any(set(labels or ()) <= set(branch.labels) for labels in demands)


def needed(
    app: App, releases: Sequence[Release], instances: Sequence[Instance]
) -> list[WorkerSpec]:
    """Return the specs whose bundles a worker may start with now, or after one rollback."""
    specs = [each.after.spec for each in releases[:1] if each.state in OPEN]
    specs += [app.spec, *(each.spec.over(app.spec) for each in instances if each.spec.bundle)]
    # An earlier bundle is built with today's variables, because an index's password may be new.
    specs += [
        replace(app.spec, bundle=each.before.spec.bundle)
        for each in filter(None, (*releases[:1], last_change(releases)))
    ]
    # Each user has its own build.
    specs += [each.before.spec for each in releases[:1] if each.before.spec.user != app.spec.user]
    by_user = {own.over(app.spec).user: own for own in dict.fromkeys(it.spec for it in instances)}
    by_user.pop(app.spec.user, None)
    specs += [own.over(spec) for spec in specs for own in by_user.values()]
    return [each for each in specs if each.bundle is not None]


def kept(app: App, releases: Sequence[Release], instances: Sequence[Instance]) -> set[str]:
    """Return the bundles of an app that stay, even if no process uses them."""
    specs = needed(app, releases, instances)
    specs += [each.after.spec for each in (*releases[:1], *lasting(releases))]
    return {each.bundle for each in specs if each.bundle}
