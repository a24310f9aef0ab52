"""Which releases stay because their bundles do. Releases come latest first."""

from __future__ import annotations

from collections.abc import Sequence

from cyme.models.records import Release
from cyme.models.releases import completed, last_change

#: This many different bundles of an app's completed releases stay.
KEPT_MAX = 5


def lasting(releases: Sequence[Release]) -> list[Release]:
    """Return the releases that name the kept bundles, which stay however old they are."""
    by_bundle: dict[str | None, Release] = {}
    for each in completed(releases):
        by_bundle.setdefault(each.after.spec.bundle, each)
    chosen = (*list(by_bundle.values())[:KEPT_MAX], last_change(releases))
    return [each for each in chosen if each and each.after.spec.bundle]
