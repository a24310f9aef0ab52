"""Adoptions: replacing workers that Cyme did not start."""

from __future__ import annotations

from collections.abc import Mapping

from cyme.client.calls import Calls
from cyme.client.replies.workers import AdoptionInfo, CandidateInfo

PATH = "/cluster/adoptions/"

#: The branch loads the worker's application before it answers; this is the limit, in seconds.
ADOPT_TIMEOUT_S = 120.0


class Adoptions:
    """The adoptions of a cluster: ``client.adoptions``."""

    def __init__(self, calls: Calls) -> None:
        self._calls = calls

    def all(self) -> list[AdoptionInfo]:
        """Return the adoptions of the last week, each with its ``state`` and its ``line``."""
        return self._calls.read_all(AdoptionInfo, "GET", PATH)

    def candidates(self) -> list[CandidateInfo]:
        """Return the workers on the branches' machines that no branch has started."""
        return self._calls.read_all(CandidateInfo, "GET", f"{PATH}candidates/")

    def add(
        self,
        node: str | None = None,
        *,
        pid: int | None = None,
        branch: str | None = None,
        app: str | None = None,
        name: str | None = None,
        env: Mapping[str, str] | None = None,
        dry_run: bool = False,
    ) -> AdoptionInfo:
        """Start the twin of a worker, and return the adoption; the branch does the rest."""
        given = {"node": node, "pid": pid, "branch": branch, "app": app, "name": name, "env": env}
        members = {key: value for key, value in given.items() if value is not None}
        return self._calls.read(
            AdoptionInfo,
            "POST",
            PATH,
            members={**members, "dry_run": dry_run},
            timeout_s=ADOPT_TIMEOUT_S,
        )
