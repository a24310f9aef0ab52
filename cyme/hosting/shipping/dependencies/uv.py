"""Reads ``uv.lock`` and ``pylock.toml``, which uv installs as they are."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Iterator, Sequence
from fnmatch import fnmatch
from importlib import metadata
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

from cyme.base.text.words import listed
from cyme.hosting.shipping.dependencies import pdm, pins, pyproject
from cyme.hosting.shipping.dependencies.files import Table, at, project_in, table_of, well_formed
from cyme.hosting.shipping.dependencies.graph import Need, closure
from cyme.hosting.shipping.dependencies.syntax import applies, normal, parsed, range_of, ranges_of
from cyme.hosting.shipping.dependencies.values import Dependencies, Format, Selection
from cyme.values import replace

_DIRECT = frozenset({"git", "url", "path", "directory", "editable", "virtual"})


def read(lock: Table, directory: Path, selection: Selection, into: Dependencies) -> None:
    entries = lock.get("package", ())
    members = members_of(directory)
    _read(entries, selection, into)
    into.format = Format.UV
    if selection.member:
        members = {selection.member: members[selection.member]}
        into.arguments.append(f"--package={pyproject.name_of(members[selection.member])}")
    else:
        into.arguments.append("--all-packages")
    into.arguments += [] if "dev" in selection.groups else ["--no-dev"]
    into.extras = {}
    names = set(map(pyproject.name_of, members.values()))
    for entry in (each for each in entries if each["name"] in names):  # extras may be dynamic
        for extra, needs in at(entry, "optional-dependencies").items():
            into.extras.setdefault(extra, set()).update(each["name"] for each in needs)
    for project in members.values():
        pyproject.offer(project, into)
    defaults = at(members[selection.member or "."], "tool", "uv", "default-groups")
    for name in set(into.groups if defaults == "all" else map(normal, defaults)) - {"dev"}:
        into.groups[name] = set()  # it is installed anyway, so selecting it adds nothing


def read_pylock(lock: Table, project: Table, selection: Selection, into: Dependencies) -> None:
    entries = lock.get("packages", ())
    _read(entries, selection, into)
    into.format = Format.PYLOCK
    defaults = lock.get("default-groups", ())
    # In uv, a selected group replaces the default ones.
    into.arguments += [f"--group={each}" for each in defaults if selection.groups]

    def packages(name: str, kind: str) -> set[str]:
        test = re.compile(rf"""["']{re.escape(name)}["'] in {kind}""")
        return {each["name"] for each in entries if test.search(each.get("marker", ""))}

    into.extras = {normal(it): packages(it, "extras") for it in lock.get("extras", ())}
    groups = (each for each in lock.get("dependency-groups", ()) if each not in defaults)
    into.groups = {normal(it): packages(it, "dependency_groups") for it in groups}
    into.installs_itself = lock.get("created-by") == "pdm" and pdm.installs_itself(project)


def _read(entries: Sequence[Table], selection: Selection, into: Dependencies) -> None:
    into.arguments += [f"--extra={each}" for each in selection.extras]
    into.arguments += [f"--group={each}" for each in selection.groups]
    for entry in entries:
        into.has_local |= bool(entry.get("source", entry).keys() & {"editable", "directory"})
        places = (at(entry, "source", kind) for kind in ("editable", "directory", "path"))
        into.paths.update(filter(None, [*places, at(entry, "directory", "path")]))
        into.needs[entry["name"]] = {each["name"] for each in entry.get("dependencies", ())}
        file = (entry.get("wheels") or [at(entry, "sdist")])[0]
        into.hosts.update(filter(None, [urlsplit(file.get("url", "")).hostname]))


def members_of(directory: Path) -> dict[str, Table]:
    """Return the projects of a workspace by their directories. Its root is ``.``."""
    members = {".": project_in(directory)}
    workspace = at(members["."], "tool", "uv", "workspace")
    excluded = list(map(os.path.normpath, workspace.get("exclude", ())))
    for pattern in workspace.get("members", ()):
        for path in sorted(directory.glob(f"./{pattern}/pyproject.toml")):
            name = os.path.relpath(path.parent, directory)
            if not any(fnmatch(name, each) for each in excluded):
                members[name] = table_of(path)
    return members


@well_formed()
def other_version(directory: Path) -> str | None:
    """Return the range of uv that a project demands, unless the uv of Cyme is in it."""
    own = directory / "uv.toml"
    settings = table_of(own) if own.is_file() else at(project_in(directory), "tool", "uv")
    required = ranges_of(settings.get("required-version", ""))[0]
    return str(required) if required and metadata.version("uv") not in required else None


def has_celery(lock: Table, project: Table) -> bool:
    """Return whether a member of a workspace could run a worker without the other members."""
    needs = {}
    for entry in lock.get("package", ()):
        lists = at(entry, "dependencies"), *at(entry, "optional-dependencies").values()
        needs[entry["name"]] = {need["name"] for each in lists for need in each}
    return "celery" in closure({pyproject.name_of(project)}, needs)


def staleness(lock: Table, directory: Path, python: str) -> str | None:
    """Return a difference between the projects and the lock's copy of their requirements.

    ``uv lock --check`` alone cannot decide: it also fails if the machine has another index or
    other settings than the computer that wrote the lock.
    """
    entries = {it["name"]: it for it in lock.get("package", ())}
    members = members_of(directory)
    for place, project in members.items():
        file = Path(place, "pyproject.toml")
        name = pyproject.name_of(project)
        if name and name not in entries:
            return f"it lacks the project {name}"
        sources = at(members["."], "tool", "uv", "sources") | at(project, "tool", "uv", "sources")
        for lines, locked, extra in _copies(project, at(entries, name), lock, is_root=place == "."):
            if changed := _changed(lines, locked, sources, python, extra) - {name}:
                return f"{file} has changed for {listed(sorted(changed))}"
    return None


def unmet(lock: Table, directory: Path, selection: Selection) -> str | None:
    members = members_of(directory)
    top = members["."]
    named = {pyproject.name_of(each): each for each in members.values() if pyproject.name_of(each)}
    roots = [pyproject.name_of(members[selection.member])] if selection.member else list(named)
    if absent := set(roots) - {each["name"] for each in lock.get("package", ())}:
        return f"the project {min(absent)}"
    selection = _with_default_groups(selection, members[selection.member or "."])
    installed = _installed(lock, roots, selection)
    locked = [pin for pin, _ in installed]
    overrides, constraints, excluded = (
        list(map(Need.of, parsed(at(top, "tool", "uv", f"{kind}-dependencies"))))
        for kind in ("override", "constraint", "exclude")
    )
    exempt = {each.name for each in (*overrides, *excluded)}
    needs = [it for it in (*overrides, *constraints) if any(it.name == pin.name for pin in locked)]
    for pin, entry in (each for each in installed if each[0].name in named):
        project = named[pin.name]
        groups = selection.groups if pin.name in roots else ()
        extras = {*(pin.extras or ()), *(selection.extras if pin.name in roots else ())}
        part = replace(selection, extras=tuple(extras), groups=groups)
        own = [each for each in pyproject.needs_of(project, part) if each.name not in exempt]
        sources = at(top, "tool", "uv", "sources") | at(project, "tool", "uv", "sources")
        if moved := _moved(own, sources, entry, selection.python):
            return f"{min(moved)} from another source"
        needs += own
    return pins.unmet(needs, locked, selection)


def _with_default_groups(selection: Selection, project: Table) -> Selection:
    defaults = at(project, "tool", "uv", "default-groups")
    names = set(pyproject.groups_of(project) if defaults == "all" else map(normal, defaults))
    return replace(selection, groups=(*selection.groups, *(names - {"dev"})))


def _installed(
    lock: Table, roots: Sequence[str], selection: Selection
) -> list[tuple[pins.Pin, Table]]:
    """Return the packages that ``uv sync`` installs on this machine, each with its entry."""
    entries: dict[str, list[Table]] = {}
    for entry in lock.get("package", ()):
        entries.setdefault(entry["name"], []).append(entry)
    pending: list[Table] = [{"name": name, "extra": selection.extras} for name in roots]
    for name in roots:
        groups = at(entries[name][0], "dev-dependencies")
        pending += (edge for each in selection.groups for edge in groups.get(each, ()))
    reached: dict[str, tuple[Table, set[str]]] = {}
    for edge in pending:  # it grows meanwhile
        if not applies(edge.get("marker"), selection.python):
            continue
        name = edge["name"]
        version = edge.get("version")
        if name not in reached:
            fitting = (it for it in entries[name] if version in {None, it.get("version")})
            reached[name] = next(fitting), set()
            pending += reached[name][0].get("dependencies", ())
        entry, extras = reached[name]
        for extra in set(edge.get("extra", ())) - extras:
            extras.add(extra)
            pending += at(entry, "optional-dependencies", extra)
    # An extra that adds no package is only in the copy of a project's requirements.
    for entry, extras in reached.values():
        for copy in at(entry, "metadata", "requires-dist"):
            if copy["name"] in reached and applies(copy.get("marker"), selection.python, [*extras]):
                reached[copy["name"]][1].update(copy.get("extras", ()))
    return [(_pin(entry, extras), entry) for entry, extras in reached.values()]


def _pin(entry: Table, extras: Iterable[str]) -> pins.Pin:
    # uv ignores the range of a package that does not come from an index.
    version = "" if at(entry, "source").keys() & _DIRECT else entry.get("version", "")
    return pins.Pin(name=entry["name"], version=version, extras=dict.fromkeys(extras, ()))


def _moved(needs: Sequence[Need], sources: Table, entry: Table, python: str) -> set[str]:
    """Return the packages whose source differs from that in the lock's copy of a project."""
    sources = {normal(name): each for name, each in sources.items()}
    metadata_ = at(entry, "metadata")
    lists = *at(metadata_, "requires-dev").values(), at(metadata_, "requires-dist")
    copies = {it["name"]: it for each in lists for it in each}
    return {
        need.name
        for need in needs
        if all(applies(each, python) for each in need.markers)
        if _has_moved(need.source, at(sources, need.name), at(copies, need.name))
    }


def _copies(
    project: Table, entry: Table, lock: Table, *, is_root: bool
) -> Iterator[tuple[Sequence[str], Sequence[Table], str]]:
    """Yield each list of requirements, its copy in the lock, and the extra that it belongs to."""
    for kind in ("override", "constraint") if is_root else ():
        lines = at(project, "tool", "uv", f"{kind}-dependencies")
        yield lines, at(lock, "manifest", f"{kind}s"), ""
    own = at(project, "project")
    if not own or ("dependencies" in entry and "metadata" not in entry):  # an early uv
        return
    if "dependencies" not in own.get("dynamic", ()):
        for extra, lines in {"": [], **pyproject.extras_of(project)}.items():
            yield [*at(own, "dependencies"), *lines], at(entry, "metadata", "requires-dist"), extra
    for group, lines in pyproject.groups_of(project).items():
        yield lines, at(entry, "metadata", "requires-dev", group), ""


def _changed(
    lines: Sequence[str], locked: Sequence[Table], sources: Table, python: str, extra: str
) -> set[str]:
    """Return the packages that differ on this machine. uv rewrites the text of a marker."""
    sources = {normal(name): each for name, each in sources.items()}
    wanted = [each for each in parsed(lines) if applies(each.marker, python, [extra])]
    locked = [each for each in locked if applies(each.get("marker"), python, [extra])]
    # The lock drops the range of a package that does not come from an index.
    direct = {it["name"] for it in locked if it.keys() & _DIRECT}
    direct |= {name for name, source in sources.items() if "workspace" in source}
    copies = {it["name"]: it for it in locked}

    def key(name: str, extras: Iterable[str], versions: object) -> tuple[str, object, object]:
        allowed = range_of("" if name in direct else str(versions))
        return name, frozenset(map(normal, extras)), allowed

    ours = {key(normal(each.name), each.extras, each.specifier) for each in wanted}
    theirs = {key(it["name"], it.get("extras", ()), it.get("specifier", "")) for it in locked}
    urls = {normal(each.name): each.url for each in wanted}
    moved = {it for it in urls if _has_moved(urls[it], at(sources, it), at(copies, it))}
    return moved | {name for name, _, _ in ours ^ theirs}


def _has_moved(url: str | None, source: Table | list[Table], locked: Table) -> bool:
    """Return whether a package has another kind of source, another file or another revision."""
    if isinstance(source, list) or source.keys() & {"marker", "workspace"}:
        return False
    if "index" in source:
        return "index" not in locked
    is_direct = bool(url or source.keys() & _DIRECT)
    was_direct = bool(locked.keys() & _DIRECT)
    if is_direct != was_direct:
        return True
    path = urlsplit(source.get("url") or url or "").path
    if "url" in locked:
        return path != urlsplit(locked["url"]).path
    query = parse_qs(urlsplit(locked.get("git", "")).query)
    keys = ("rev", "tag", "branch")
    wanted = next((source[key] for key in keys if key in source), path.partition("@")[2])
    return bool(wanted != next((query[key][0] for key in keys if key in query), ""))
