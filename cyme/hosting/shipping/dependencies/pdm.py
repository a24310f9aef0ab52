"""Reads ``pdm.lock``."""

from __future__ import annotations

import hashlib
import json
from collections import defaultdict
from collections.abc import Iterator, Sequence

from cyme.hosting.shipping.dependencies import pins, pyproject
from cyme.hosting.shipping.dependencies.files import Table, at
from cyme.hosting.shipping.dependencies.graph import Need, Package, needed
from cyme.hosting.shipping.dependencies.syntax import (
    applies,
    index_options,
    line_of,
    local,
    normal,
    of_repository,
    parsed,
    remote,
)
from cyme.hosting.shipping.dependencies.values import Dependencies, Selection
from cyme.hosting.shipping.programs import BuildFailed


def read(lock: Table, project: Table, selection: Selection, into: Dependencies) -> None:
    pyproject.offer(project, into)
    _check_locked(lock, project, selection)
    into.add(index_options(at(project, "tool", "pdm", "source")))
    entries = lock.get("package", ())
    older_files = at(lock, "metadata", "files")
    for entry, marker in _selected(entries, project, selection):
        key = f"{normal(entry['name'])} {entry.get('version')}"
        hashes = (each["hash"] for each in entry.get("files", older_files.get(key, ())))
        into.add([line_of(_requirement(entry), marker, hashes)])
    for entry in (each for each in entries if "extras" not in each):
        into.needs[normal(entry["name"])] = pyproject.names_in(at(entry, "dependencies"))


def installs_itself(project: Table) -> bool:
    pdm = at(project, "tool", "pdm")
    is_library = pdm.get("distribution", True) and pdm.get("package-type") != "application"
    return bool(pyproject.name_of(project) and is_library)


def staleness(lock: Table, project: Table, selection: Selection) -> str | None:
    metadata = at(lock, "metadata")
    if "lock_inputs" in metadata or at(project, "tool", "pdm", "workspace"):
        # The hash of this one project does not decide for PDM then.
        locked = pins.by_version(lock.get("package", ()))
        lacking = pins.unmet(pyproject.needs_of(project, selection), locked, selection)
        return lacking and f"pyproject.toml asks for {lacking}"
    digest = metadata.get("content_hash", "").removeprefix("sha256:")
    texts = (json.dumps(each, sort_keys=True, default=str) for each in _hashed(project))
    if not digest or any(hashlib.sha256(each.encode()).hexdigest() == digest for each in texts):
        return None
    return "pyproject.toml has changed since"


def unmet(lock: Table, project: Table, selection: Selection) -> str | None:
    entries = lock.get("package", ())
    extras: defaultdict[str, dict[str, list[Need]]] = defaultdict(dict)
    for entry in entries:
        needs = list(map(Need.of, parsed(at(entry, "dependencies"))))
        extras[normal(entry["name"])] |= {normal(it): needs for it in entry.get("extras", ())}
    locked = [
        pins.Pin(
            name=normal(entry["name"]),
            version=entry.get("version", ""),
            sources=_sources(entry),
            extras=extras[normal(entry["name"])],
        )
        for entry, marker in _selected(entries, project, selection)
        if applies(marker, selection.python)
    ]
    return pins.unmet(pyproject.needs_of(project, selection), locked, selection)


def _sources(entry: Table) -> list[str]:
    if "git" in entry:
        revisions = entry.get("ref"), entry.get("revision")
        return [pins.source_of(entry["git"], each, is_git=True) for each in revisions]
    return [pins.source_of(entry[key]) for key in ("path", "url") if key in entry]


def _hashed(project: Table) -> Iterator[Table]:
    """Yield what the versions of PDM put into the hash of a lock."""
    own = at(project, "project")
    pdm = at(project, "tool", "pdm")
    merged: defaultdict[str, list[object]] = defaultdict(list)
    for table in (at(project, "dependency-groups"), at(pdm, "dev-dependencies")):
        for name, entries in table.items():
            merged[normal(name)] += entries
    for groups in (merged, at(pdm, "dev-dependencies")):
        common = {
            "requires-python": own.get("requires-python", ""),
            "dependencies": own.get("dependencies", []),
            "optional-dependencies": at(own, "optional-dependencies"),
            "dev-dependencies": groups,
            "sources": pdm.get("source", []),
        }
        yield common | {"resolution": at(pdm, "resolution")}
        yield common | {"overrides": at(pdm, "resolution", "overrides") or at(pdm, "overrides")}
        yield common


def _check_locked(lock: Table, project: Table, selection: Selection) -> None:
    """PDM locks only the extras and groups that its user has asked for."""
    locked = set(map(normal, at(lock, "metadata", "groups")))
    declared = pyproject.extras_of(project) | pyproject.groups_of(project)
    for name in (*selection.extras, *selection.groups):
        if locked and name in declared and name not in locked:
            raise BuildFailed(f"pdm.lock lacks {name}. Add it: pdm lock --update-reuse -G :all")


def _selected(
    entries: Sequence[Table], project: Table, selection: Selection
) -> Iterator[tuple[Table, str]]:
    # A package with extras has a second entry, which only names what those need.
    plain = [each for each in entries if "extras" not in each]
    if all("groups" in each for each in entries):
        groups = {"default", *selection.extras, *selection.groups}
        chosen = (it for it in plain if not groups.isdisjoint(map(normal, it["groups"])))
        return ((each, each.get("marker", "")) for each in chosen)
    needs: defaultdict[tuple[str, str], list[Need]] = defaultdict(list)
    for entry in entries:
        tests = [f'extra == "{each}"' for each in entry.get("extras", ())]
        for need in map(Need.of, parsed(at(entry, "dependencies"))):
            needs[_key(entry)].append(need._replace(markers=(*need.markers, *tests)))
    packages = (Package(it, it.get("requires_python", ""), needs[_key(it)]) for it in plain)
    roots = list(map(Need.of, parsed(pyproject.selected(project, selection))))
    return needed(roots, packages, selection)


def _key(entry: Table) -> tuple[str, str]:
    return normal(entry["name"]), entry.get("version", "")


def _requirement(entry: Table) -> str:
    url = entry.get("url", "")
    if "git" in entry:
        url = of_repository(entry["git"], entry.get("revision") or entry.get("ref"))
    elif "path" in entry or url.startswith(("file:", "{root")):
        return local(entry.get("path", url), is_editable=entry.get("editable", False))
    elif not url:
        return f"{entry['name']}=={entry['version']}"
    return remote(entry["name"], url, entry.get("subdirectory"))
