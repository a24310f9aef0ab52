"""The extras and groups that a project has, and that a deploy has not selected."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping, Sequence

from cyme.base.text.import_errors import missing_module
from cyme.base.text.words import listed
from cyme.hosting.shipping.dependencies.graph import closure
from cyme.hosting.shipping.dependencies.syntax import normal
from cyme.hosting.shipping.dependencies.values import Dependencies, Selection
from cyme.hosting.shipping.programs import BuildFailed
from cyme.models.parameters.schemes import SAFE_BROKER_SCHEMES

#: Well-known modules whose name is no part of their package's name.
_PACKAGES = {
    "attr": "attrs", "bs4": "beautifulsoup4", "crypto": "pycryptodome", "cv2": "opencv",
    "fitz": "pymupdf", "mysqldb": "mysqlclient", "pil": "pillow",
    "sklearn": "scikit-learn", "skimage": "scikit-image",
}  # fmt: skip


def check(dependencies: Dependencies, selection: Selection) -> None:
    """Raise ``BuildFailed`` if a selected name is unknown."""
    kinds = {"extra": dependencies.extras, "group": dependencies.groups}
    for kind, names in (("extra", selection.extras), ("group", selection.groups)):
        known = kinds[kind]
        for name in (each for each in names if known is not None and each not in known):
            options = [f"--{it} {each}" for it, own in kinds.items() for each in sorted(own or ())]
            has = (
                f"It offers {', '.join(options)}"
                if options
                else "--requirements names another file"
            )
            raise BuildFailed(
                f"{dependencies.file} has no {kind} {name}. {has}, and --{kind} '' selects none"
            )


def unselected(
    offers: Mapping[str, set[str]] | None, selected: Collection[str], needs: Mapping[str, set[str]]
) -> dict[str, list[str]]:
    """Return the packages of the other extras or groups, with all that those need."""
    others = sorted((offers or {}).items())
    return {
        name: sorted(closure(packages, needs))
        for name, packages in others
        if packages and name not in selected
    }


def advice(
    error: str, extras: Mapping[str, Sequence[str]], groups: Mapping[str, Sequence[str]]
) -> str:
    """Return a sentence about the extra, group or package with a missing module; empty if none."""
    if not (module := missing_module(error)):
        return ""
    if module == "pkg_resources":  # older environments had it without a requirement
        return "Add 'setuptools<81' to the project's dependencies: it has that module."
    offers = [("extra", *it) for it in extras.items()] + [("group", *it) for it in groups.items()]
    matches = [
        (distance, len(packages), kind, name, package)
        for kind, name, packages in offers
        for package in packages
        if (distance := _distance(module, package)) is not None
    ]
    if matches:
        *_, kind, name, package = min(matches)
        # Without Celery, no load can show the broker, whose driver would be the next failure.
        drivers = sorted(extras.keys() & SAFE_BROKER_SCHEMES - {name}) if module == "celery" else []
        more = "".join(f", and --extra {each} if that is the broker" for each in drivers)
        return f"The {kind} {name} has {package}, and is not installed. Add --{kind} {name}{more}."
    others = listed([f"--{kind} {name}" for kind, name, _ in offers])
    return f"The deploy is without {others}, which may have that module." if offers else ""


def _distance(module: str, package: str) -> int | None:
    """Return how much two names differ; None if they are unrelated. No lock names modules."""
    name = _PACKAGES.get(normal(module), normal(module))
    letters = "-?".join(name.replace("-", ""))
    pattern = rf"(py|python|django|flask)?-?{letters}\d?(py|-.*)?"
    return abs(len(package) - len(name)) if re.fullmatch(pattern, package) else None
