"""Which earlier releases an app can return to, and what that restores."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from enum import StrEnum

from msgspec import Struct

from cyme.errors import Conflict
from cyme.models.changes import what_changed
from cyme.models.records import Release, ReleaseKind, ReleaseState, Revision
from cyme.models.releases.meaning import LIMITS, OPEN, STARTED_WITH, changed_alike, is_blocked
from cyme.models.releases.secrets import replaced_secrets, with_secrets_of
from cyme.models.releases.undoing import can_go_back, completed, has_same_digest, ships_first_code
from cyme.values import replace


class CodeState(StrEnum):
    """Where the code of a completed release is now."""

    CURRENT = "current"  # the app has this code and these settings
    KEPT = "kept"
    IN_PLACE = "in-place"  # in a directory that the user maintains
    GONE = "gone"


class History(Struct, frozen=True):
    """The releases of an app, what its workers run, and the bundles that the branches keep."""

    latest_first: Sequence[Release]
    running: Revision
    kept: Collection[str]

    def code_state(self, release: Release) -> CodeState | None:
        if release.state is not ReleaseState.DONE or release.label:
            return None
        since = self.since(release)
        bundle = release.after.spec.bundle
        if ships_first_code(since) or (not bundle and self._is_overwritten(release, since.before)):
            return CodeState.GONE
        if not can_go_back(since):
            return CodeState.CURRENT
        if bundle is None:
            return CodeState.IN_PLACE
        return CodeState.KEPT if bundle in self.kept else CodeState.GONE

    def can_restore(self, release: Release) -> bool:
        is_there = self.code_state(release) in {CodeState.KEPT, CodeState.IN_PLACE}
        return is_there and not self._is_busy()

    def check(self, target: Release) -> None:
        """Raise ``Conflict`` unless the app can return to a release, or has it already."""
        if self._is_busy():
            raise Conflict(
                f"Release {self.latest_first[0].number} is under way. Wait for it, or take it back "
                f"first with 'cyme rollback {target.app}'."
            )
        advice = f"'cyme get releases -a {target.app}' shows whose code is kept."
        if target.state is not ReleaseState.DONE:
            raise Conflict(f"Release {target.number} was never completed. {advice}")
        if self.code_state(target) is CodeState.GONE:
            raise Conflict(f"The code of release {target.number} is gone. {advice}")

    def later(self, target: Release) -> list[Release]:
        """Return the completed releases that a return to one undoes, the earliest first."""
        return [each for each in completed(self.latest_first)[::-1] if each.number > target.number]

    def since(self, target: Release) -> Release:
        """Return the releases after one as a single release, which a rollback can undo.

        A setting that changed without a release, such as ``max_memory``, is no part of it. Neither
        is a secret that was replaced.
        """
        later = self.later(target)
        now = self.running.spec
        then = target.after.spec
        names = {name for each in later for name in what_changed(each.before.spec, each.after.spec)}
        names.update(STARTED_WITH, LIMITS if now.pool != then.pool else ())
        # Only an app's first deploy records where the links led before it.
        recorded = filter(None, (target.after.deployed, *(each.before.deployed for each in later)))
        spec = with_secrets_of(changed_alike(now, now, then, names), now)
        before = replace(target.after, spec=spec, deployed=next(recorded, None))
        return replace(later[0] if later else target, before=before, after=self.running)

    def kept_secrets(self, target: Release) -> tuple[str, ...]:
        """Return a sentence about the secrets that a return to a release keeps, if it keeps any."""
        names = replaced_secrets(target.after.spec, self.running.spec)
        sentence = (
            f"The app keeps its present {', '.join(names)}, because a secret there was replaced "
            f"after release {target.number}."
        )
        return (sentence,) if names else ()

    def _is_busy(self) -> bool:
        return any(each.state in OPEN or is_blocked(each) for each in self.latest_first[:1])

    def _is_overwritten(self, release: Release, code: Revision) -> bool:
        """Return whether the latest deploy from the same directory found other files there."""
        for each in self.latest_first:
            is_later_deploy = each.number > release.number and each.kind is ReleaseKind.DEPLOY
            if (
                is_later_deploy
                and not each.after.spec.bundle
                and _place(each.after) == _place(code)
            ):
                if _has_digest(each.after) and _has_digest(code):
                    return not has_same_digest(each.after, code)
                if each.is_in_place:
                    return True
        return False


def _place(revision: Revision) -> set[str | None]:
    workdir = revision.spec.workdir
    targets = (pair for each in revision.deployed or () for pair in each.targets)
    return {target for link, target in targets if link == workdir} or {workdir}


def _has_digest(revision: Revision) -> bool:
    return any(each.digest for each in revision.deployed or ())
