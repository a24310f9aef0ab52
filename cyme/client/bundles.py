"""Uploads a packed project, and has a branch make a bundle of it."""

from __future__ import annotations

import time
import zlib
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from cyme.client.calls import Calls
from cyme.client.errors import Conflict, ConnectionFailed, NotFound, Timeout
from cyme.client.messages import path_of
from cyme.client.replies.releases import BundleInfo

if TYPE_CHECKING:
    from cyme.client.packing import Project

PART_BYTES = 1024 * 1024
#: An upload continues after this many cuts, each after a pause of this many seconds.
CUTS_MAX = 10
UPLOAD_RETRY_PAUSE_S = 1.0
RESOLUTION_S = 3600.0

_GZIP = 31  # as zlib's ``wbits``
_HEADERS = {"Content-Type": "application/octet-stream", "Content-Encoding": "gzip"}
#: These parameters of a deploy take part in making its bundle.
_OF_BUNDLE = ("env", "python", "workdir", "requirements", "upgrade")
#: These are sent only when they are given, so that the app otherwise keeps its choice.
_IF_GIVEN = ("extras", "groups", "build", "frozen")


def upload(calls: Calls, project: Project) -> None:
    """Send the bytes of an archive that the branch lacks."""
    for _ in range(CUTS_MAX):
        try:
            return _send_rest(calls, project)
        except (ConnectionFailed, Timeout, Conflict):  # the last: another branch answers now
            time.sleep(UPLOAD_RETRY_PAUSE_S)
    return _send_rest(calls, project)


def _send_rest(calls: Calls, project: Project) -> None:
    path = path_of("cluster", "archives", project.digest)
    state = calls.info("GET", path)
    with project.archive.open("rb") as file:
        while not state["is_complete"]:
            # The branch checks the digest when it gets the last byte.
            offset = file.seek(min(state["received"], project.size - 1))
            body = zlib.compress(file.read(PART_BYTES), 1, _GZIP)
            query = {"offset": offset, "size": project.size}
            state = calls.info("PUT", path, query=query, body=body, headers=_HEADERS)


def included(calls: Calls, app: str) -> Sequence[str] | None:
    """Return the patterns of ignored files that an app keeps; None if its archive is lost."""
    patterns: Sequence[str] | None = calls.info("GET", path_of(app, "bundles"))["include"]
    return patterns


def make_bundle(
    calls: Calls,
    app: str,
    project: Project,
    parameters: Mapping[str, Any],
    on_waiting: Callable[[str], None] = lambda _branch: None,
) -> BundleInfo:
    """Return the branch's last reply, whose ``bundle`` is None after a failure.

    The archive must still exist, because another branch may need it.
    """
    members = {name: parameters[name] for name in _OF_BUNDLE if name in parameters}
    members |= {it: parameters[it] for it in _IF_GIVEN if parameters.get(it) not in (None, False)}
    if "--uid" in str(parameters.get("arguments")):  # a resolution may run code of the project
        members["arguments"] = parameters["arguments"]
    members["archive"] = project.digest
    deadline = time.monotonic() + RESOLUTION_S

    def post() -> BundleInfo:
        return calls.read(
            BundleInfo, "POST", path_of(app, "bundles"), members=members, is_idempotent=True
        )

    def ask() -> BundleInfo:
        for _ in range(CUTS_MAX):
            try:
                return post()
            except NotFound:  # another branch answers now, or a restart has dropped the upload
                upload(calls, project)
        return post()

    made = ask()
    if made.state == "running":
        on_waiting(made.branch)
    while made.state == "running":
        if time.monotonic() > deadline:
            raise Timeout(f"Branch {made.branch} still resolves the dependencies.")
        made = ask()
    return made


def failure_text(made: BundleInfo) -> str:
    if not made.log:  # no program has failed
        return f"Nothing was deployed. Branch {made.branch} reports: {made.detail.rstrip('.')}."
    return f"No worker has restarted. The build failed on branch {made.branch}: {made.detail}"


def shipment_members(project: Project | None, before: str | None = None) -> dict[str, Any]:
    """Return the parameters of a release that only shipping has."""
    members: dict[str, Any] = {"before": before} if before else {}
    if project is not None and project.commit:
        members |= {"commit": project.commit, "has_changes": project.has_changes}
    return members
