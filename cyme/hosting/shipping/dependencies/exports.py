"""The commands with which a project's own tool exports a lock that Cyme does not understand."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from cyme.hosting.shipping.dependencies import finding, requirements
from cyme.hosting.shipping.dependencies.reading import take_logins
from cyme.hosting.shipping.dependencies.values import Dependencies, Selection


def command(lock: str, selection: Selection) -> Sequence[str]:
    """Return the arguments of ``uv tool run`` that print requirements; none for another file."""
    extras = selection.extras
    groups = selection.groups
    match Path(lock).name:
        case "poetry.lock":
            tool = "--with=poetry-plugin-export", "poetry", "export", "--no-interaction"
            only = ",".join(["main", *groups])
            return [*tool, f"--only={only}", *(f"--extras={each}" for each in extras)]
        case "pdm.lock":
            return ["pdm", "export", *([f"--group={it}" for it in extras + groups] or ["--prod"])]
        case "Pipfile.lock":
            categories = ("develop" if each == "dev" else each for each in ("default", *groups))
            return ["pipenv", "requirements", "--hash", f"--categories={','.join(categories)}"]
    return []


def read(exported: Path, lock: str, selection: Selection) -> Dependencies:
    """Return what an export asks for. The tool has accepted the selected extras and groups."""
    into = Dependencies(file=lock, directory=str(finding.directory_of(Path(lock))), extras=None)
    into.groups = {name: set() for name in selection.groups}
    requirements.read(exported.parent, exported, into)
    into.is_pinned = True
    take_logins({}, into)
    return into
