"""What a release records of its code, and when the branches do not have the same.

Branches are compared package by package. A package that only one of them loads, as a setting of its
machine may cause, is no difference.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping

from cyme.models.records import BranchId, DeployedCode, Release, ReleaseKind, Revision, Targets
from cyme.models.releases import SAME_CODE, TASK_NAMES_MAX, by_name, grouped
from cyme.values import replace
from cyme.watching.releases.rules.fleet import CodeCheck
from cyme.watching.releases.rules.report import named

Checks = Mapping[BranchId, CodeCheck]


def difference(release: Release, checks: Checks) -> str:
    """Return why a deploy must not go on with the code that the branches have; empty if it may."""
    if release.kind is not ReleaseKind.DEPLOY or SAME_CODE in (release.waived or ()):
        return ""
    # For each directory and package, the branches that have each digest.
    versions: dict[tuple[str, str], dict[str, list[BranchId]]] = defaultdict(dict)
    for branch, check in checks.items():
        for directory, package, digest in check.packages:
            versions[directory, package].setdefault(digest, []).append(branch)
    differing = [key for key, digests in versions.items() if len(digests) > 1]
    if not differing:
        return ""
    directory, package = differing[0]  # the reason shows the sides of only one package
    sides = []
    for digest, branches in sorted(versions[directory, package].items(), key=lambda each: each[1]):
        target = dict(checks[branches[0]].targets).get(directory, directory)
        sides.append(f"{digest} on {named(branches)}" + (f" ({target})" if target else ""))
    return (
        f"the branches have different code in {named(package for _, package in differing)}: "
        f"{'; '.join(sides)}. Put the same code on all, or deploy with --allow-different-code"
    )


def unmoved_links(release: Release, checks: Checks) -> list[str]:
    """Return a warning if a link has moved on some branches and not on others."""
    before = by_name(release.before.deployed)
    has_moved = {
        branch: not set(check.targets) <= set(before[branch][0])
        for branch, check in checks.items()
        if branch in before and any(link != target for link, target in check.targets)
    }
    unmoved = [branch for branch in has_moved if not has_moved[branch]]
    if not unmoved or not any(has_moved.values()):
        return []
    return [f"A link has moved on other branches, but not on {named(unmoved)}."]


def recorded(release: Release, checks: Checks) -> Release:
    """Return a release whose new revision names the code that the branches have loaded."""
    after = release.after
    loaded = {
        str(branch): (each.targets, each.digest)
        for branch, each in checks.items()
        if each.targets or each.digest
    }
    recorded_links = {link for each in after.deployed or () for link, _ in each.targets}
    has_new_links = any(
        link not in recorded_links for targets, _ in loaded.values() for link, _ in targets
    )
    # A change of the app records code only if it gives a deployed app further links.
    extends_deployed_code = after.deployed and has_new_links
    records_code = release.kind is ReleaseKind.DEPLOY or extends_deployed_code
    if not loaded or not records_code:
        return release
    before = by_name(release.before.deployed)
    # The same directories with another digest mean that the files were replaced. Each bundle has a
    # directory of its own, which no target names.
    is_same_bundle = after.spec.bundle == release.before.spec.bundle
    is_overwritten = is_same_bundle and any(
        targets == before[branch][0] and before[branch][1] not in ("", digest)
        for branch, (targets, digest) in loaded.items()
        if branch in before
    )
    return replace(
        release,
        after=replace(after, deployed=grouped(loaded)),
        is_in_place=release.is_in_place or is_overwritten,
    )


def with_changed_tasks(release: Release, checks: Checks) -> Release:
    """Return a release that names the tasks which only one of its two codes has."""
    added = sorted({name for each in checks.values() for name in each.added_tasks})
    removed = sorted({name for each in checks.values() for name in each.removed_tasks})
    return replace(
        release,
        added_tasks=tuple(added[:TASK_NAMES_MAX]) or None,
        removed_tasks=tuple(removed[:TASK_NAMES_MAX]) or None,
    )


def previewed(
    release: Release, checks: Checks, warnings: Iterable[str], objection: str = ""
) -> Release:
    """Return a dry run with its code, and with a warning for all that its checks have found."""
    errors = (
        f"it does not load on branch {branch}: {each.error}"
        for branch, each in checks.items()
        if each.error
    )
    fault = next(errors, "") or difference(release, checks) or objection
    lines = [f"The release would fail, because {fault.removesuffix('.')}."] if fault else []
    if late := [branch for branch, each in checks.items() if not each.has_ended]:
        lines.append(f"The code has not loaded on {named(late)} yet. Try again for its warnings.")
    lines += [*warnings, *unmoved_links(release, checks)]
    return replace(release if fault else recorded(release, checks), warnings=tuple(lines) or None)


def with_restart(revision: Revision, code: DeployedCode, branch: str) -> Revision:
    """Return a revision after an instance on a branch has followed the links to some code."""
    restarted = by_name(revision.restarted) | by_name([code])
    deployed_targets, _ = by_name(revision.deployed).get(branch, ((), ""))
    if set(code.targets) <= set(deployed_targets):
        del restarted[code.names[0]]  # the links lead to the deployed code again
    return replace(revision, restarted=grouped(restarted) or None)


def after_restarts(revision: Revision, owners: Iterable[tuple[str, str]]) -> Revision | None:
    """Return the revision that restarts have deployed, once all instances have the same code.

    Args:
        owners: The name and the branch of each enabled instance.
    """
    restarted = by_name(revision.restarted)
    code: dict[str, tuple[Targets, str]] = {}
    for instance, branch in owners:
        if instance not in restarted:
            return None
        targets, digest = restarted[instance]
        branch_targets, branch_digest = code.get(branch, ((), ""))
        if any(dict(branch_targets).get(link, target) != target for link, target in targets):
            return None  # two instances of one branch have followed a link to different places
        code[branch] = tuple(sorted({*branch_targets, *targets})), digest or branch_digest
    digests = {digest for _, digest in code.values() if digest}
    if not code or len(digests) > 1:
        return None
    return replace(revision, deployed=grouped(code), restarted=None, links=())
