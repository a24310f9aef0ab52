"""Digests of an application's code, by which branches find out whether they have the same.

A digest covers all Python files of a package, also those that a task imports late. It leaves out
the files that may differ between machines: all that are not Python, those that are symbolic links
(as shared configuration is), and those whose names suggest local settings or secrets.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from hashlib import sha256
from itertools import islice
from pathlib import Path

from cyme.base.greenlets.threads import in_thread
from cyme.models.application import Application

#: A digest covers at most this many files of a package, and has this many hexadecimal digits.
FILES_MAX = 20_000
DIGITS = 12

_LOCAL = re.compile(r"(.*_)?(local|secrets?|credentials)(_.*)?|env")


def package_digests(application: Application) -> dict[str, str]:
    """Return the digest of each package and top-level module of an application, by its name."""
    if not application.packages:
        return {}
    digests = in_thread(lambda: {name: _digest(Path(at)) for name, at in application.packages})
    return {name: digest for name, digest in digests.items() if digest}


def code_digest(packages: Mapping[str, str]) -> str:
    """Return one digest for the digests of all packages; empty if there are none."""
    return sha256(repr(sorted(packages.items())).encode()).hexdigest()[:DIGITS] if packages else ""


def _digest(package: Path) -> str:
    digest = sha256()
    count = 0
    for path in islice(_files(package), FILES_MAX):
        if path.suffix == ".py" and not (path.is_symlink() or _LOCAL.fullmatch(path.stem)):
            with suppress(OSError):
                content = sha256(path.read_bytes()).digest()
                digest.update(os.fsencode(path.relative_to(package)) + b"\0" + content)
                count += 1
    return digest.hexdigest()[:DIGITS] if count else ""


def _files(package: Path) -> Iterator[Path]:
    if package.is_file():
        yield package
    for directory, names, files in os.walk(package):
        names[:] = sorted(name for name in names if _may_be_package(Path(directory, name)))
        yield from (Path(directory, name) for name in sorted(files) if name.endswith(".py"))


def _may_be_package(directory: Path) -> bool:
    is_foreign = directory.name == "node_modules" or os.path.exists(directory / "pyvenv.cfg")  # noqa: PTH110 - it never raises
    return directory.name.isidentifier() and not is_foreign
