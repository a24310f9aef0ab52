"""Finds the Python of production in a project's Dockerfiles and in the files of its platform."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path, PurePosixPath
from typing import Final

from cyme.features.shipping.dependencies.files import text_of
from cyme.features.shipping.dependencies.pythons import OVERRIDE, minor_of
from cyme.features.shipping.programs import BuildFailed
from cyme.text import dockerfiles
from cyme.text.stages import Stage, stage_of
from cyme.text.words import listed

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
            rank = is_for_dev, not is_image, not is_near, depth, is_other, stage, len(path.name)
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
    setting = _SETTING.search(re.sub(r"(?m)^[ \t]*#.*", "", expanded))
    return (setting[1] if setting else ""), False
