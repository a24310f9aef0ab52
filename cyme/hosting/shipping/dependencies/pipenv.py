"""Reads ``Pipfile.lock``. Its categories are groups, and ``develop`` is the group ``dev``."""

from __future__ import annotations

import hashlib
import json
import re
from collections.abc import Iterator

from cyme.hosting.shipping.dependencies import pins
from cyme.hosting.shipping.dependencies.files import Table, at
from cyme.hosting.shipping.dependencies.graph import Need
from cyme.hosting.shipping.dependencies.syntax import (
    applies,
    index_options,
    line_of,
    local,
    normal,
    of_repository,
    remote,
)
from cyme.hosting.shipping.dependencies.values import Dependencies, Selection

_SETTINGS = frozenset({"source", "requires", "scripts", "pipfile", "pipenv"})
_IN_LOCK = {"packages": "default", "dev-packages": "develop"}
#: A Pipfile may have these markers as keys of a package.
_MARKERS = ("os_name", "sys_platform", "platform_machine", "platform_system", "python_version")
_COMMIT = re.compile(r"[0-9a-f]{40}")


def read(lock: Table, selection: Selection, into: Dependencies) -> None:
    into.add(index_options(lock["_meta"].get("sources", ())))
    into.groups = {name: set(map(normal, packages)) for name, packages in _groups(lock).items()}
    for name, entry in _selected(lock, selection).items():
        hashes = () if "git" in entry else entry.get("hashes", ())
        into.add([line_of(_requirement(name, entry), _marker(entry), hashes)])


def _groups(lock: Table) -> dict[str, Table]:
    return {
        "dev" if name == "develop" else normal(name): packages
        for name, packages in lock.items()
        if packages and name not in {"_meta", "default"}
    }


def _selected(lock: Table, selection: Selection) -> dict[str, Table]:
    groups = _groups(lock)
    chosen = {name: it for each in selection.groups for name, it in at(groups, each).items()}
    return {**chosen, **lock["default"]}


def _marker(entry: Table) -> str:
    keyed = " and ".join(f"{key} {entry[key]}" for key in _MARKERS if key in entry)
    return entry.get("markers") or keyed


def staleness(lock: Table, pipfile: Table) -> str | None:
    digest = at(lock, "_meta", "hash", "sha256")
    texts = (json.dumps(it, sort_keys=True, separators=(",", ":")) for it in _hashed(lock, pipfile))
    if not digest or any(hashlib.sha256(each.encode()).hexdigest() == digest for each in texts):
        return None
    return "the Pipfile has changed since"


def unmet(lock: Table, pipfile: Table, selection: Selection) -> str | None:
    categories = {"dev" if it == "dev-packages" else normal(it): pipfile[it] for it in pipfile}
    needs = [
        _need(name, each if isinstance(each, dict) else {"version": each})
        for category in ("packages", *selection.groups)
        for name, each in at(categories, category).items()
    ]
    locked = [
        _pin(name, entry)
        for name, entry in _selected(lock, selection).items()
        if applies(_marker(entry), selection.python)
    ]
    return pins.unmet(needs, locked, selection)


def _pin(name: str, entry: Table) -> pins.Pin:
    places = (_source(entry, revision) for revision in (entry.get("ref"), None))
    return pins.Pin(
        name=normal(name),
        version=entry.get("version", "").strip("=*"),
        sources=[pins.source_of(each) for each in places if each],
        extras={normal(each): () for each in entry.get("extras", ())},
    )


def _need(name: str, entry: Table) -> Need:
    extras = frozenset(map(normal, entry.get("extras", ())))
    # The lock has the commit of a tag or a branch, and not its name.
    source = _source(entry, entry["ref"] if _COMMIT.fullmatch(entry.get("ref", "")) else None)
    return Need(normal(name), entry.get("version", ""), extras, (_marker(entry),), source)


def _source(entry: Table, revision: str | None) -> str:
    if "git" in entry:
        return of_repository(entry["git"], revision)
    return str(entry.get("path") or entry.get("file") or "")


def _hashed(lock: Table, pipfile: Table) -> Iterator[Table]:
    """Yield what the versions of Pipenv put into the hash of a lock."""
    usual = {locked: at(pipfile, name) for name, locked in _IN_LOCK.items()}
    every = {it: pipfile[it] for it in pipfile.keys() - _SETTINGS - _IN_LOCK.keys()} | usual
    normalized = {key: {normal(it): each[it] for it in each} for key, each in every.items()}
    # Pipenv adds its default to a Pipfile without a source, and the lock shows that.
    sources = pipfile.get("source") or at(lock, "_meta", "sources")
    for categories in (usual, every, normalized):
        yield {"_meta": {"sources": sources, "requires": at(pipfile, "requires")}, **categories}


def _requirement(name: str, entry: Table) -> str:
    place = entry.get("path") or entry.get("file")
    if "git" in entry:
        place = of_repository(entry["git"], entry.get("ref"))
    elif not place:
        return name + str(entry.get("version", "")).strip("*")
    elif "://" not in place or place.startswith("file:"):
        return local(place, is_editable=entry.get("editable", False))
    return remote(name, place, entry.get("subdirectory"))
