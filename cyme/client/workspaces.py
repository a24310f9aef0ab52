"""Finds the uv workspace of a project. A member needs its lock, and the other members."""

from __future__ import annotations

import os
import tomllib
from collections.abc import Mapping
from pathlib import Path, PurePosixPath
from typing import Any

from cyme.base.text.decoding import decoded


def workspace_root(project: Path) -> Path:
    """Return the root of the workspace that has a project as a member, or else the project."""
    if not (project / "pyproject.toml").is_file():
        return project
    # uv looks no further than the next project above.
    root = next((each for each in project.parents if (each / "pyproject.toml").is_file()), project)
    try:
        document = tomllib.loads(decoded((root / "pyproject.toml").read_bytes()))
        workspace = document["tool"]["uv"]["workspace"]
        is_member, is_excluded = (
            any(project in root.glob(each) for each in workspace.get(key, ()) if Path(each).parts)
            for key in ("members", "exclude")
        )
    except (OSError, ValueError, LookupError, TypeError, AttributeError, NotImplementedError):
        return project
    return root if is_member and not is_excluded else project


def needs_workspace(
    source: str | os.PathLike[str], app: Mapping[str, Any], requirements: str | None
) -> bool:
    """Return whether to ship a member's workspace. An app with shipped code keeps its layout."""
    project = Path(source).resolve()
    member = project.relative_to(workspace_root(project)).parts
    if not app.get("bundle"):
        return bool(member) and not requirements
    in_bundle = PurePosixPath(app.get("workdir") or "").parts[2:]
    return bool(member) and in_bundle[: len(member)] == member
