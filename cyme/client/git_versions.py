"""Describes the commit for a project that takes its version from git, as ``git archive`` does."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable
from pathlib import Path, PurePosixPath

from cyme.base.formats.archives import GIT_ARCHIVAL

_MANIFESTS = frozenset({"pyproject.toml", "setup.py", "setup.cfg"})
_FROM_GIT = re.compile(
    rb"""tool\.setuptools_scm|use_scm_version|dynamic.versioning|source\s*=\s*["'](scm|vcs)"""
    rb"|setuptools.scm\[simple"
)


def archival_files(root: Path, files: Iterable[str], git: Callable[..., str]) -> dict[str, bytes]:
    """Return the files that build tools read where ``.git`` is missing, by their paths."""
    made: dict[str, bytes] = {}
    for name in (PurePosixPath(it) for it in files if it.rpartition("/")[2] in _MANIFESTS):
        path = root / name
        if path.is_file() and _FROM_GIT.search(path.read_bytes().replace(b"\0", b"")):
            # A project in a subdirectory may name the top of its repository as the place to look.
            top = next((it for it in name.parents if (root / it / ".git").exists()), name.parent)
            for file, text in _described(path.parent, git).items():
                made |= {str(each / file): text.encode() for each in (name.parent, top)}
    return made


def _described(directory: Path, git: Callable[..., str]) -> dict[str, str]:
    log = git(directory, "log", "-1", "--no-show-signature", "--format=%H %h %cI")
    commit, short, date = log.split()
    name = git(directory, "describe", "--tags", "--long", "--always", "--match=*[0-9]*").strip()
    if "-g" not in name:  # no tag
        name = f"v0.0-{git(directory, 'rev-list', '--count', 'HEAD').strip()}-g{short}"
    of_dunamai = {"hash-full": commit, "hash-short": short, "timestamp": date, "refs": ""}
    return {
        GIT_ARCHIVAL: f"node: {commit}\nnode-date: {date}\ndescribe-name: {name}\n",
        ".git_archival.json": json.dumps({**of_dunamai, "describe": name}),
    }
