"""Whether this branch is still building the bundle that an application needs.

A branch that was away learns of a release before it has the bundle. Its workers wait for the build,
because a failed load would count against the release. A failed build ends the wait, and the load
then reports it.
"""

from __future__ import annotations

import time
from pathlib import Path

import gevent

from cyme.errors import WorkerStartFailed
from cyme.models import bundles
from cyme.models.application import ApplicationSource
from cyme.worker_protocol.other_user import HOME_VARIABLE

#: A start waits this long for a build, and checks it this often. Both in seconds.
BUILD_WAIT_S = 3600.0
BUILD_POLL_S = 0.25


class Builds:
    """The outcomes of the builds of the bundles that this branch needs."""

    def __init__(self) -> None:
        self._faults: dict[str, str] = {}  # by ``build_name``; empty after a good build

    def note_end(self, bundle: str, fault: str = "") -> None:
        self._faults[bundle] = fault

    def forget(self, bundle: str) -> None:
        self._faults.pop(bundle, None)

    def fault(self, bundle: str) -> str:
        """Return why the last build of a bundle has failed; empty if it has not."""
        return self._faults.get(bundle, "")

    def is_pending(self, source: ApplicationSource | None) -> bool:
        """Return whether some code lacks its bundle, whose first build has not ended."""
        bundle = _missing_bundle(source) if source else None
        return bundle is not None and bundle not in self._faults

    def wait_for(self, source: ApplicationSource) -> None:
        """Wait until the build for some code has ended.

        Raises:
            WorkerStartFailed: The build has failed.
        """
        deadline = time.monotonic() + BUILD_WAIT_S
        while self.is_pending(source) and time.monotonic() < deadline:
            gevent.sleep(BUILD_POLL_S)
        bundle = _missing_bundle(source)
        if bundle is not None and (fault := self._faults.get(bundle)):
            raise WorkerStartFailed(f"This branch cannot build the bundle {bundle}: {fault}")


def build_name(bundle: str, home: Path | str | None) -> str:
    """Name one build of a bundle. Each user that runs the bundle has its own."""
    return f"{bundle} of {Path(home).name}" if home else bundle


def _missing_bundle(source: ApplicationSource) -> str | None:
    for path in (source.workdir or "", source.python):
        if (bundle := bundles.bundle_in(path)) and not Path(path).exists():
            return build_name(bundle, dict(source.env).get(HOME_VARIABLE))
    return None
