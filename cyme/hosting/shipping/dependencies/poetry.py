"""Reads ``poetry.lock``, of Poetry 1 and 2."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from cyme.hosting.shipping.dependencies import pins, pyproject
from cyme.hosting.shipping.dependencies.files import Table, at
from cyme.hosting.shipping.dependencies.graph import Need, Package, needed
from cyme.hosting.shipping.dependencies.syntax import (
    NEVER,
    applies,
    is_public,
    line_of,
    local,
    normal,
    of_repository,
    parsed,
    python_marker,
    remote,
    with_extras,
)
from cyme.hosting.shipping.dependencies.values import Dependencies, Selection

#: The versions of Poetry lock a repository without a revision under these names.
_HEADS = ("HEAD", "master")


def read(lock: Table, project: Table, selection: Selection, into: Dependencies) -> None:
    entries = lock.get("package", ())
    older_files = {normal(name): it for name, it in at(lock, "metadata", "files").items()}
    for entry, marker in _selected(entries, project, selection):
        name = normal(entry["name"])
        source = at(entry, "source")
        hashes = (each["hash"] for each in entry.get("files", older_files.get(name, ())))
        into.add([line_of(_requirement(entry), marker, hashes)])
        has_own_index = source.get("type") == "legacy" and not is_public(source["url"])
        if has_own_index and applies(marker, selection.python):
            into.indexes[name] = source["reference"], source["url"]
    into.needs = {normal(it["name"]): set(map(normal, at(it, "dependencies"))) for it in entries}
    into.extras = _extras(project)
    into.groups = {name: set(map(normal, each)) for name, each in _groups(project).items()}
    pyproject.offer(project, into)


def installs_itself(project: Table, directory: Path) -> bool:
    """Without a package of its name, a project works only with ``poetry install --no-root``."""
    poetry = at(project, "tool", "poetry")
    module = pyproject.name_of(project).replace("-", "_")
    places = (directory / top / f"{module}{end}" for top in ("", "src") for end in ("", ".py"))
    has_code = "packages" in poetry or any(each.exists() for each in places)
    return bool(module and has_code and poetry.get("package-mode", True))


def staleness(lock: Table, project: Table) -> str | None:
    digest = at(lock, "metadata", "content-hash")
    texts = (json.dumps(each, sort_keys=True) for each in _hashed(project))
    if not digest or any(hashlib.sha256(each.encode()).hexdigest() == digest for each in texts):
        return None
    return "pyproject.toml has changed since"


def unmet(lock: Table, project: Table, selection: Selection) -> str | None:
    chosen = list(_selected(lock.get("package", ()), project, selection))
    here = [entry for entry, marker in chosen if applies(marker, selection.python)]
    # Poetry 1 omits the markers in the list of an extra.
    elsewhere = {normal(it["name"]) for it, _ in chosen} - {normal(it["name"]) for it in here}
    needs = pyproject.needs_of(project, selection)
    roots = _roots(project, selection) if "poetry" in at(project, "tool") else []
    own = [each for each in roots if each.name != "python"]
    if "dependencies" in at(project, "project"):  # then Poetry's table only adds details
        details = set(map(normal, at(project, "tool", "poetry", "dependencies")))
        unselected = details - {each.name for each in needs}
        own = [each for each in own if each.name not in unselected]
    needs += own
    asked = {extra for each in needs for extra in each.extras}
    return pins.unmet(needs, [_pin(each, asked, elsewhere) for each in here], selection)


def _pin(entry: Table, asked: set[str], elsewhere: set[str]) -> pins.Pin:
    # The lock lists all extras of a package, so any other one needs nothing.
    extras: dict[str, Sequence[Need]] = dict.fromkeys(asked, ())
    for extra, lines in at(entry, "extras").items():
        needs = map(Need.of, parsed(lines))
        extras[normal(extra)] = [each for each in needs if each.name not in elsewhere]
    source = at(entry, "source")
    sources = []
    if source.get("type") == "git":
        named = source.get("reference")
        revisions = named, source.get("resolved_reference"), None if named in _HEADS else named
        sources = [pins.source_of(source["url"], each, is_git=True) for each in revisions]
    elif source.get("type") in {"directory", "file", "url"}:
        sources = [pins.source_of(source["url"])]
    name = normal(entry["name"])
    return pins.Pin(name=name, version=entry["version"], sources=sources, extras=extras)


def _hashed(project: Table) -> Iterator[Table]:
    """Yield what the versions of Poetry put into the hash of a lock."""

    def only(table: Table, *keys: str) -> dict[str, Any]:
        return {key: table[key] for key in keys if key in table}

    first = "dependencies", "dev-dependencies", "source", "extras"
    poetry = only(at(project, "tool", "poetry"), *first, "group")
    yield dict.fromkeys(first) | only(poetry, *first)
    yield dict.fromkeys(first) | poetry
    yield dict.fromkeys([*first, "group"]) | poetry
    own = only(at(project, "project"), "requires-python", "dependencies", "optional-dependencies")
    newer = {"tool": {"poetry": poetry}} | ({"project": own} if own else {})
    yield newer
    yield newer | only(project, "dependency-groups")


def _requirement(entry: Table) -> str:
    name = entry["name"]
    source = at(entry, "source")
    match source.get("type"):
        case "directory" | "file":
            return local(source["url"], is_editable=entry.get("develop", False))
        case "git":
            revision = source.get("resolved_reference") or source.get("reference")
            return remote(name, of_repository(source["url"], revision), source.get("subdirectory"))
        case "url":
            return remote(name, source["url"], source.get("subdirectory"))
    return f"{name}=={entry['version']}"


def _selected(
    entries: Sequence[Table], project: Table, selection: Selection
) -> Iterator[tuple[Table, str]]:
    if not all("groups" in each for each in entries):  # Poetry 1
        packages = (
            Package(
                it,
                it.get("python-versions", ""),
                list(_needs(at(it, "dependencies"), at(it, "extras"))),
            )
            for it in entries
        )
        yield from needed(_roots(project, selection), packages, selection)
        return
    for entry in entries:
        markers = entry.get("markers", "")
        found = set()
        for group in (it for it in entry["groups"] if normal(it) in {"main", *selection.groups}):
            marker = markers.get(group, "") if isinstance(markers, Mapping) else markers
            if "extra" in marker or not entry.get("optional"):  # otherwise no extra has it
                found.add(with_extras(marker, selection.extras))
        if found := found - {NEVER}:
            yield entry, " or ".join(sorted(found)) if all(found) else ""


def _extras(project: Table) -> dict[str, set[str]]:
    extras = at(project, "tool", "poetry", "extras")
    return {normal(name): pyproject.names_in(each) for name, each in extras.items()}


def _groups(project: Table) -> dict[str, Table]:
    poetry = at(project, "tool", "poetry")
    groups = {normal(name): at(each, "dependencies") for name, each in at(poetry, "group").items()}
    if older := poetry.get("dev-dependencies"):
        groups["dev"] = {**older, **groups.get("dev", {})}
    return groups


def _roots(project: Table, selection: Selection) -> list[Need]:
    poetry = project["tool"]["poetry"]
    groups = _groups(project)
    tables = at(poetry, "dependencies"), *(at(groups, it) for it in ("main", *selection.groups))
    return [need for each in tables for need in _needs(each, at(poetry, "extras"))]


def _needs(dependencies: Table, extras: Table) -> Iterator[Need]:
    for name, choices in dependencies.items():
        for choice in choices if isinstance(choices, list) else [choices]:
            need = choice if isinstance(choice, Mapping) else {"version": choice}
            markers = [need.get("markers", ""), python_marker(need.get("python", ""))]
            if system := need.get("platform"):
                sign = "!=" if system.startswith("!") else "=="
                markers.append(f'sys_platform {sign} "{system.lstrip("!= ")}"')
            if need.get("optional") and "extra" not in markers[0]:
                having = (it for it in extras if normal(name) in pyproject.names_in(extras[it]))
                markers.append(" or ".join(f'extra == "{each}"' for each in having) or NEVER)
            own = frozenset(map(normal, need.get("extras", ())))
            yield Need(normal(name), need.get("version", ""), own, tuple(markers), _source(need))


def _source(need: Table) -> str:
    if "git" in need:
        return of_repository(need["git"], need.get("rev") or need.get("tag") or need.get("branch"))
    return str(need.get("path") or need.get("url") or "")
