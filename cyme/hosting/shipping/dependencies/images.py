"""Finds the Python of production in a project's Dockerfiles and in the files of its platform."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path, PurePosixPath
from typing import Final

from cyme.base.text import dockerfiles
from cyme.base.text.stages import Stage, stage_of
from cyme.base.text.words import listed
from cyme.hosting.shipping.dependencies.files import text_of
from cyme.hosting.shipping.dependencies.pythons import OVERRIDE, minor_of
from cyme.hosting.shipping.programs import BuildFailed

_BYTES_MAX: Final = 128 * 1024

#: Workers need Python 3.8, so an older one does not count.
_MINOR: Final = r"(3\.(?:[89]|\d\d))(?!\d)"
_IMAGE: Final = re.compile(rf"(?im)^FROM +(?:--\S+ +)?\S*python\S{{,20}}?(?<![\d.]){_MINOR}")
#: As in a compose file, render.yaml, mise.toml, environment.yml or runtime.txt.
_SETTING: Final = re.compile(
    r"""(?im)(?:PYTHON_VERSION["']?(?:\s+value)?\s*[:=]"""
    rf"""|^[ \t-]*(?:image: *\S*)?python *[:=-]+)[ "']*{_MINOR}"""
)
_MAY_STATE: Final = re.compile(
    r"(?i).*(docker|container).*|[^.]*|(.*compose.*|render|environment|app|.*mise|fly|nixpacks)"
    r"\.(ya?ml|toml|json)|runtime\.txt|.*\.(prod|production|base|image|build|worker)"
)
_DISTRIBUTION: Final = re.compile(r"(?im)^FROM +(?:--\S+ +)?(?:\S*/)?(?:ubuntu|debian):([\w.]+)")
#: The package python3 in each release of Ubuntu and Debian.
_SYSTEM_PYTHONS: Final = {
    "3.8": ("20.04", "focal"),
    "3.9": ("11", "bullseye"),
    "3.10": ("22.04", "jammy"),
    "3.11": ("12", "bookworm"),
    "3.12": ("24.04", "noble"),
    "3.13": ("13", "trixie"),
    "3.14": ("26.04", "resolute"),
}
_SYSTEM_INSTALLER: Final = re.compile(r"\bpython3-(pip|venv)\b")
_OWN_PYTHON: Final = re.compile(r"(?i)python-?3\.\d|pyenv|conda|mamba|\buv\b")
_FOREIGN: Final = frozenset({"node_modules", "site-packages"})


def versions(root: Path, workdir: str) -> dict[str, str]:
    """Return each minor version with the first file that names it, that of production first."""
    above = {PurePosixPath(workdir), *PurePosixPath(workdir).parents}
    found = []
    for path in _files(root):
        minor, is_image = _minor_in(root / path)
        stage = stage_of(str(path).removesuffix(".txt"))
        if minor and stage <= Stage.DEVELOPMENT:
            is_near = path.parent in above
            depth = -len(path.parts) if is_near else len(path.parts)
            is_for_dev = stage is Stage.DEVELOPMENT
            is_other = dockerfiles.is_of_another_service(str(path))
            is_contributed = "contrib" in path.parts and not is_near
            kind = is_for_dev, is_contributed, not is_image
            rank = kind, not is_near, depth, is_other, stage, len(path.name)
            found.append((rank, str(path), minor))
    first: dict[str, str] = {}
    for _, name, minor in sorted(found):
        first.setdefault(minor, name)
    return first


def not_taken(stated: Mapping[str, str], python: str) -> str:
    """Return the sentences that name the ``versions`` which the workers do not get, if any."""
    others = [each for each in stated if each != minor_of(python)]
    if not others:
        return ""
    named = listed([f"{stated[each]} has Python {each}" for each in others])
    option = f"env.{OVERRIDE}={others[0]} asks for that version"
    if (best := next(iter(stated))) in others:
        return f"{named}, and the workers get {python}. {option}."
    return (
        f"The workers get Python {python}, as in {stated[best]}. {named}, perhaps for another "
        f"service. If that is the workers' image, {option}."
    )


def _files(root: Path) -> Iterator[PurePosixPath]:
    for directory, inner, names in os.walk(root):
        inner[:] = [each for each in inner if each not in _FOREIGN]
        place = PurePosixPath(os.path.relpath(directory, root))
        is_of_images = "docker" in place.name.lower()
        yield from (place / each for each in names if is_of_images or _MAY_STATE.fullmatch(each))


def _minor_in(path: Path) -> tuple[str, bool]:
    """Return the version that a file names, and whether that is the last stage of an image."""
    text = ""
    with suppress(BuildFailed, OSError):  # no installer needs this file
        text = text_of(path) if path.stat().st_size <= _BYTES_MAX else ""
    if "python" not in text.lower():
        return "", False
    expanded = dockerfiles.expanded(text)
    if images := _IMAGE.findall(expanded):
        return images[-1], True
    code = re.sub(r"(?m)^[ \t]*#.*", "", expanded)
    setting = _SETTING.search(code)
    return (setting[1] if setting else _system_python(code)), False


def _system_python(dockerfile: str) -> str:
    """Return the Python of an image's distribution, if the image installs packages for it."""
    releases = _DISTRIBUTION.findall(dockerfile)
    if not releases or not _SYSTEM_INSTALLER.search(dockerfile) or _OWN_PYTHON.search(dockerfile):
        return ""
    return next((minor for minor, names in _SYSTEM_PYTHONS.items() if releases[-1] in names), "")
