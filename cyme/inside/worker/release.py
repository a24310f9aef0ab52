"""Makes a worker report the release of its code in its heartbeats.

``CYME_RELEASE`` names the release. Without it, the release is found as Sentry's client finds it, so
that both name the same: in the environment, or as the commit that the working directory is at.
"""

from __future__ import annotations

import os
from functools import partial
from pathlib import Path

from celery.worker.state import SOFTWARE_INFO

from cyme.inside.worker.hooks import Hooks

#: The variables in which platforms name the release, read after Sentry's variable and git.
PLATFORMS = (
    "HEROKU_BUILD_COMMIT",
    "HEROKU_SLUG_COMMIT",
    "SOURCE_VERSION",
    "CODEBUILD_RESOLVED_SOURCE_VERSION",
    "CIRCLE_SHA1",
    "GAE_DEPLOYMENT_ID",
    "K_REVISION",
)


def install(hooks: Hooks) -> None:
    if release := release_of(Path.cwd()):
        hooks.after(partial(SOFTWARE_INFO.update, release=release))
        hooks.after(partial(setattr, hooks.points, "release", release))


def release_of(directory: Path) -> str:
    """Return the release of the code in a directory; empty if it is unknown."""
    named = (os.environ.get(name) for name in PLATFORMS)
    return (
        os.environ.get("CYME_RELEASE")
        or os.environ.get("SENTRY_RELEASE")
        or _commit(directory)
        or next(filter(None, named), "")
        or ""
    )


def _commit(directory: Path) -> str:
    """Return the commit that is checked out in a directory, or in one above it."""
    for each in (directory, *directory.parents):
        git = each / ".git"
        try:
            if git.is_file():  # a work tree of its own, which names its location
                git = each / git.read_text().partition("gitdir: ")[2].strip()
            head = (git / "HEAD").read_text().strip()
        except (OSError, ValueError):
            continue
        reference = head.partition("ref: ")[2]
        return _pointed_to(git, reference) if reference else head
    return ""


def _pointed_to(git: Path, reference: str) -> str:
    try:
        common = git / (git / "commondir").read_text().strip()
    except OSError:
        common = git
    try:
        return (common / reference).read_text().strip()
    except OSError:
        pass
    try:
        packed = (common / "packed-refs").read_text().splitlines()
    except OSError:
        return ""
    return next((line.split()[0] for line in packed if line.endswith(f" {reference}")), "")
