"""Loads and merges compose files, as ``docker compose config`` does.

That program cannot do it for Cyme. It is often missing where workers run, it fetches remote
includes, and it replaces an unset variable with nothing, where a fleet file keeps the reference.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import yaml

from cyme.cli.importing.env_files import EnvFiles, imported_variables
from cyme.cli.importing.services import Sources, Unreadable, absolute, interpolated

_DEPTH_MAX: Final = 10
#: Aliases can make a small file stand for any number of values.
_VALUES_MAX: Final = 200_000
_TOP_LEVEL: Final = re.compile(
    r"version|name|include|services|networks|volumes|secrets|configs|models|x-.*"
)
_SERVICE_KEY: Final = re.compile(r"[a-z0-9_]+|x-.*")
#: A later file replaces these lists. It adds to all others.
_REPLACED: Final = frozenset({"command", "entrypoint"})

Definition = dict[str, Any]
Keys = tuple[str, ...]


@dataclass(frozen=True, slots=True)
class _Tagged:
    """A value with ``!override`` or ``!reset``. Both remove what earlier files have there."""

    value: Any
    is_reset: bool


class _Loader(yaml.BaseLoader):  # type: ignore[misc] # PyYAML has no types
    """Reads every scalar as text, so that ``no`` and ``0755`` reach a variable unchanged."""

    def construct_object(self, node: Any, deep: bool = False) -> Any:
        value = super().construct_object(node, deep)
        is_tagged = node.tag in {"!override", "!reset"}
        return _Tagged(value, is_reset=node.tag == "!reset") if is_tagged else value

    def construct_mapping(self, node: Any, deep: bool = False) -> dict[Any, Any]:
        mapping: dict[Any, Any] = {}
        for key, value in node.value:
            if key.value == "<<":
                for each in listed(self.construct_object(value, deep=True)):
                    mapping = {**(each.value if isinstance(each, _Tagged) else each), **mapping}
        mapping |= super().construct_mapping(node, deep)
        mapping.pop("<<", None)
        return mapping

    def construct_scalar(self, node: Any) -> str | None:
        is_null = node.style is None and node.value in {"", "~", "null"}
        return None if is_null else str(node.value)


@dataclass(frozen=True, slots=True)
class _Document:
    path: Path
    services: Mapping[str, Definition]
    includes: Sequence[Any]
    removed: Sequence[Keys]  # the keys that lead to each tagged value


@dataclass(frozen=True, slots=True)
class _Project:
    directory: Path  # relative paths start there
    variables: Mapping[str, str]


class ComposeFiles:
    """Reads the files of a project, and of those that it includes, within one bound on values."""

    def __init__(self, sources: Sources) -> None:
        self._sources = sources
        self._parsed: dict[str, list[Any]] = {}
        self._values = 0

    def variables(
        self, directory: Path, outer: Mapping[str, str], files: Sequence[Path] = ()
    ) -> dict[str, str]:
        """Return the variables of a project: the outer ones over those of its files or ``.env``."""
        default = directory / ".env"
        read = EnvFiles(outer, outer_wins=True, as_compose=True)
        defaults = [default] if not files and default.is_file() else []
        for file in files or defaults:
            imported_variables(file, self._sources, read)
        return {**read.values, **outer}

    def definitions(
        self, paths: Sequence[Path], variables: Mapping[str, str]
    ) -> dict[str, Definition]:
        """Return the services of a project, each in one notation and with absolute paths.

        ``variables`` and ``directory`` of a definition are those of the project that it is from.
        """
        return self._services(paths, _Project(paths[0].parent, variables), 0)

    def _services(
        self, paths: Sequence[Path], project: _Project, depth: int
    ) -> dict[str, Definition]:
        services: dict[str, Definition] = {}
        for path in paths:
            for document in self._documents(path, project, depth):
                for entry in document.includes:
                    services |= self._included(entry, project, depth + 1)
                own = {
                    name: self._extended(document, name, project, 0) for name in document.services
                }
                services = _merged(_without(services, document.removed, ("services",)), own)
        return services

    def _included(self, entry: Any, outer: _Project, depth: int) -> dict[str, Definition]:
        entry = entry if isinstance(entry, dict) else {"path": entry}
        paths, directories, files = (
            [outer.directory / str(each) for each in listed(entry.get(key))]
            for key in ("path", "project_directory", "env_file")
        )
        if not paths:
            raise Unreadable("an include of the compose files has no path")
        directory = directories[0] if directories else paths[0].parent
        project = _Project(directory, self.variables(directory, outer.variables, files))
        return self._services(paths, project, depth)

    def _extended(
        self, document: _Document, name: str, project: _Project, depth: int
    ) -> Definition:
        self._count(100)
        if depth > _DEPTH_MAX:
            raise Unreadable(f"{document.path} includes or extends itself")
        own = document.services[name]
        definition = _normal(own, project)
        if not (parent := own.get("extends")):
            return definition
        parent = parent if isinstance(parent, dict) else {"service": parent}
        base = str(parent.get("service"))
        path = document.path
        documents = [document]
        if file := parent.get("file"):
            path = project.directory / str(file)
            project = _Project(path.parent, project.variables)
            documents = self._documents(path, project, depth)
        source = next((each for each in reversed(documents) if base in each.services), None)
        if source is None:
            raise Unreadable(f"{path} has no service {base}, which another one extends")
        inherited = self._extended(source, base, project, depth + 1)
        return _merged(_without(inherited, document.removed, ("services", name)), definition)

    def _documents(self, path: Path, project: _Project, depth: int) -> list[_Document]:
        self._count(100)
        if depth > _DEPTH_MAX:
            raise Unreadable(f"{path} includes or extends itself")
        documents = []
        try:
            if (key := absolute(path)) not in self._parsed:
                self._parsed[key] = list(yaml.load_all(self._sources.text(path), _Loader))
            for part in self._parsed[key]:
                removed: list[Keys] = []
                content = self._resolved(part, project.variables, (), removed)
                documents.append(_document(path, {} if content is None else content, removed))
        except (yaml.YAMLError, RecursionError, TypeError) as exc:
            if re.search(r"\{\{-?\s*(\.Values|include|if)\b", self._sources.text(path)):
                raise Unreadable(f"{path} is a template of Helm, not a compose file") from None
            # PyYAML's message has the line itself, which may contain a secret.
            position = getattr(exc, "problem_mark", None)
            where = "" if position is None else f", line {position.line + 1}"
            raise Unreadable(f"{path}{where}: this is not valid YAML") from None
        return documents

    def _resolved(
        self, value: Any, variables: Mapping[str, str], keys: Keys, removed: list[Keys]
    ) -> Any:
        """Return a value with its variables and without its tags, whose keys go to ``removed``."""
        self._count(1)
        match value:
            case _Tagged():
                removed.append(keys)
                return self._resolved(value.value, variables, keys, removed)
            case str():
                text = interpolated(value, variables)
                self._count(len(text) // 100)  # so that long texts count for their size
                return text
            case list():
                kept = (each for each in value if not _is_reset(each))
                return [self._resolved(each, variables, keys, []) for each in kept]
            case dict():
                resolved = {
                    str(key): self._resolved(each, variables, (*keys, str(key)), removed)
                    for key, each in value.items()
                }
                return {
                    key: each for key, each in resolved.items() if not _is_reset(value.get(key))
                }
        return value

    def _count(self, values: int) -> None:
        self._values += values
        if self._values > _VALUES_MAX:
            raise Unreadable(f"the compose files have more than {_VALUES_MAX} values")


def _is_reset(value: Any) -> bool:
    return isinstance(value, _Tagged) and value.is_reset


def _document(path: Path, content: Any, removed: Sequence[Keys]) -> _Document:
    """Return a compose file's document. Other YAML has commands too, which mean something else."""
    top = table(content)
    if {"apiVersion", "kind"} <= top.keys():
        raise Unreadable(f"{path} is a Kubernetes manifest, which Cyme does not import")
    # The first format of Compose has its services at the top, as the values of Helm have.
    is_first_format = re.search("compose|^fig", path.name) and "services" not in top
    others = {key: each for key, each in top.items() if not _TOP_LEVEL.fullmatch(key)}
    services = others if is_first_format else top.get("services") or {}
    is_compose = isinstance(content, dict) and isinstance(services, dict)
    if not (
        is_compose and (is_first_format or not others) and all(map(_is_service, services.values()))
    ):
        raise Unreadable(
            f"{path} is not a compose file. Cyme does not import other YAML, such as Helm's values"
        )
    named = {name: each for name, each in services.items() if each is not None}
    return _Document(path, named, listed(top.get("include")), removed)


def _is_service(value: Any) -> bool:
    if not isinstance(value, dict):
        return value is None
    return all(map(_SERVICE_KEY.fullmatch, value)) and not isinstance(value.get("image"), dict)


def _normal(definition: Definition, project: _Project) -> Definition:
    """Return a service in one notation and with absolute paths, so that two can be merged."""
    base = project.directory
    service = {**definition, "variables": project.variables, "directory": absolute(base)}
    environment = definition.get("environment") or {}
    if not isinstance(environment, dict):
        pairs = (str(each).partition("=") for each in listed(environment))
        environment = {name.strip(): value if equals else None for name, equals, value in pairs}
    service["environment"] = environment
    files = (
        each if isinstance(each, dict) else {"path": each}
        for each in listed(definition.get("env_file"))
    )
    service["env_file"] = {absolute(str(each.get("path")), base): each for each in files}
    service["volumes"] = dict(_mounts(listed(definition.get("volumes")), base))
    if build := definition.get("build"):
        build = dict(build) if isinstance(build, dict) else {"context": build}
        if context := build.get("context"):
            build["context"] = absolute(str(context), base)
        service["build"] = build
    return service


def _mounts(volumes: Sequence[Any], base: Path) -> Iterator[tuple[str, str | None]]:
    """Yield the target of each volume, and its source if that is a path of this machine."""
    for volume in volumes:
        if isinstance(volume, dict):
            source = str(volume.get("source"))
            target = str(volume.get("target"))
        else:
            source, target, *_ = f"{volume}:".split(":")
        if target.startswith("/"):
            is_path = source.startswith((".", "/"))
            yield absolute(target), absolute(source, base) if is_path else None


def _without(values: Definition, removed: Sequence[Keys], start: Keys) -> Definition:
    """Return the values at the keys ``start`` without those that a later file removes."""
    for keys in removed:
        if keys[: len(start)] == start:
            values = _dropped(values, keys[len(start) :])
    return values


def _dropped(values: Definition, keys: Keys) -> Definition:
    if not keys:
        return {}
    if len(keys) == 1:
        return {key: each for key, each in values.items() if key != keys[0]}
    inner = values.get(keys[0])
    return {**values, keys[0]: _dropped(inner, keys[1:])} if isinstance(inner, dict) else values


def _merged(base: Definition, over: Definition) -> Definition:
    merged = dict(base)
    for key, value in over.items():
        before = base.get(key)
        if isinstance(value, dict) and isinstance(before, dict):
            merged[key] = _merged(before, value)
        elif isinstance(value, list) and isinstance(before, list) and key not in _REPLACED:
            merged[key] = [*before, *value]
        else:
            merged[key] = value
    return merged


def listed(value: Any) -> list[Any]:
    return value if isinstance(value, list) else [] if value is None else [value]


def table(value: Any) -> Definition:
    return value if isinstance(value, dict) else {}
