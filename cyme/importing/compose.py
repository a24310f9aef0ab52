"""Reads the services of compose files, as the Compose Specification describes them."""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

import yaml

from cyme.client.durations import seconds_in
from cyme.importing.services import (
    REPLICAS_MAX,
    Service,
    Sources,
    Unreadable,
    absolute,
    interpolated,
)
from cyme.text.sizes import bytes_in

_DEPTH_MAX: Final = 10
#: Aliases can make a small file stand for any number of values.
_VALUES_MAX: Final = 200_000
_OVERRIDDEN: Final = re.compile(r"(docker-)?compose\.ya?ml")
_USUAL_DIRECTORIES: Final = ("/app", "/code", "/usr/src/app", "/src", "/srv/app", "/opt/app")

Definition = dict[str, Any]


class _Loader(yaml.BaseLoader):  # type: ignore[misc] # PyYAML has no types
    """Reads every scalar as text, so that ``no`` and ``0755`` reach a variable unchanged."""

    def construct_mapping(self, node: Any, deep: bool = False) -> dict[Any, Any]:
        found: dict[Any, Any] = {}
        for key, value in node.value:
            if key.value == "<<":
                merged = self.construct_object(value, deep=True)
                for each in merged if isinstance(merged, list) else [merged]:
                    found = {**each, **found}
        found |= super().construct_mapping(node, deep)
        found.pop("<<", None)
        return found

    def construct_scalar(self, node: Any) -> str | None:
        is_null = node.style is None and node.value in {"", "~", "null"}
        return None if is_null or node.tag == "!reset" else str(node.value)


def services(paths: Sequence[Path], sources: Sources) -> Iterator[Service]:
    """Yield the services of some files; a later file overrides an earlier one."""
    first = paths[0]
    options = "".join(f"-f {shlex.quote(str(path))} " for path in paths)
    override = first.with_suffix(f".override{first.suffix}")
    if len(paths) == 1 and _OVERRIDDEN.fullmatch(first.name) and override.is_file():
        sources.notes.append((str(first), f"{override} is not read; name it too if you use it."))
    file = first.with_name(".env")
    defaults = sources.dotenv(file, sources.environ) if file.is_file() else {}
    project = _Project(sources, {**defaults, **sources.environ})
    definitions: dict[str, Definition] = {}
    for path in paths:
        for name, definition in project.definitions(path, first.parent, 0).items():
            definitions[name] = _merged(definitions.get(name, {}), definition)
    for name, definition in definitions.items():
        service = Service(
            origin=f"{first}: {name}", name=name, stop=f"docker compose {options}stop {name}"
        )
        try:
            project.fill(service, definition, hosts=list(definitions))
        except Unreadable as exc:
            sources.notes.append((service.origin, f"It is left out: {exc.detail}."))
        else:
            yield service


class _Project:
    def __init__(self, sources: Sources, variables: Mapping[str, str]) -> None:
        self._sources = sources
        self._variables = variables
        self._documents: dict[str, Definition] = {}
        self._values = 0

    def definitions(self, path: Path, base: Path, depth: int) -> dict[str, Definition]:
        """Return the services of a file and of those that it includes."""
        found: dict[str, Definition] = {}
        for entry in _listed(self._document(path, depth).get("include")):
            for name in _listed(entry.get("path") if isinstance(entry, dict) else entry):
                file = path.parent / str(name)
                found |= self.definitions(file, file.parent, depth + 1)
        return found | {
            name: self._extended(path, name, base, 0) for name in self._own(path, depth)
        }

    def _own(self, path: Path, depth: int) -> Mapping[str, Definition]:
        document = self._document(path, depth)
        is_first_format = not document.keys() & {"services", "include"}
        found = _table(document if is_first_format else document.get("services"))
        return {name: each for name, each in found.items() if isinstance(each, dict)}

    def _extended(self, path: Path, name: str, base: Path, depth: int) -> Definition:
        own = self._own(path, depth).get(name)
        if own is None:
            raise Unreadable(f"{path} has no service {name}, which another one extends")
        definition = self._normal(own, base)
        if parent := own.get("extends"):
            parent = parent if isinstance(parent, dict) else {"service": parent}
            file = path.parent / str(parent.get("file") or path.name)
            parent_base = base if file == path else file.parent
            inherited = self._extended(file, str(parent.get("service")), parent_base, depth + 1)
            return _merged(inherited, definition)
        return definition

    def _document(self, path: Path, depth: int) -> Definition:
        self._count(100)
        if depth > _DEPTH_MAX:
            raise Unreadable(f"{path} includes or extends itself")
        key = absolute(path)
        if key not in self._documents:
            try:
                parts = yaml.load_all(self._sources.text(path), _Loader)
                document = {name: each for part in parts for name, each in _table(part).items()}
                self._documents[key] = self._interpolated(document)
            except (yaml.YAMLError, RecursionError, TypeError) as exc:
                # PyYAML's message has the line itself, which may contain a secret.
                position = getattr(exc, "problem_mark", None)
                where = "" if position is None else f", line {position.line + 1}"
                raise Unreadable(f"{path}{where}: this is not valid YAML") from None
        return self._documents[key]

    def _interpolated(self, value: Any) -> Any:
        self._count(1)
        match value:
            case str():
                text = interpolated(value, self._variables)
                self._count(len(text) // 100)  # so that long texts count for their size
                return text
            case list():
                return [self._interpolated(each) for each in value]
            case dict():
                return {str(key): self._interpolated(each) for key, each in value.items()}
        return value

    def _count(self, values: int) -> None:
        self._values += values
        if self._values > _VALUES_MAX:
            raise Unreadable(f"the compose files have more than {_VALUES_MAX} values")

    def _normal(self, definition: Definition, base: Path) -> Definition:
        """Return a service in one notation and with absolute paths, so that two can be merged."""
        found = dict(definition)
        environment = found.get("environment") or {}
        if not isinstance(environment, dict):
            pairs = (str(each).partition("=") for each in _listed(environment))
            environment = {name.strip(): value if equals else None for name, equals, value in pairs}
        found["environment"] = environment
        files = (
            each if isinstance(each, dict) else {"path": each}
            for each in _listed(found.get("env_file"))
        )
        found["env_file"] = {
            absolute(str(each.get("path")), base): each.get("required") for each in files
        }
        found["volumes"] = dict(_bind_mounts(_listed(found.get("volumes")), base))
        if build := found.get("build"):
            build = build if isinstance(build, dict) else {"context": build}
            found["build"] = {**build, "context": absolute(str(build.get("context") or "."), base)}
        return found

    def fill(self, service: Service, definition: Definition, hosts: Sequence[str]) -> None:
        for file, is_required in definition["env_file"].items():
            try:
                service.env |= self._sources.dotenv(Path(file), self._variables)
            except Unreadable as exc:
                if is_required != "false":
                    service.notes.append(f"The variables of an env_file are missing: {exc.detail}.")
        for name, value in definition["environment"].items():
            if (given := self._variables.get(name) if value is None else value) is not None:
                service.env[name] = str(given)
        image = self._dockerfile(_table(definition.get("build")))
        entrypoint, command = definition.get("entrypoint"), definition.get("command")
        if entrypoint is None and command is None:
            command = image.get("CMD")
        if entrypoint is None and "celery" in _words(image.get("ENTRYPOINT"))[:3]:
            entrypoint = image["ENTRYPOINT"]
        service.commands = [[*_words(entrypoint), *_words(command)]]
        _set_directories(service, definition, image)
        _limits(service, definition)
        if named := _naming(service.env, hosts):
            service.notes.append(
                f"Check {', '.join(named)}: only containers reach a service by its name."
            )

    def _dockerfile(self, build: Definition) -> Definition:
        """Return the last directory, entry point and command in the Dockerfile of a service."""
        found: Definition = {}
        with suppress(Unreadable, KeyError):
            text = self._sources.text(
                Path(build["context"], build.get("dockerfile") or "Dockerfile")
            )
            pattern = r"(?im)^\s*(WORKDIR|CMD|ENTRYPOINT)[ \t]+(.+?)\s*$"
            for key, value in re.findall(pattern, text.replace("\\\n", " ")):
                found[key.upper()] = value if key.upper() == "WORKDIR" else ["sh", "-c", value]
                with suppress(ValueError, RecursionError):
                    found[key.upper()] = json.loads(value)
        return found


def _set_directories(service: Service, definition: Definition, image: Definition) -> None:
    """Set the directory of a service in its container, and where this machine has its files."""
    mounts: dict[str, str] = definition["volumes"]
    context = _table(definition.get("build")).get("context")
    directory = definition.get("working_dir") or image.get("WORKDIR")
    if not str(directory).startswith("/"):
        usual = [each for each in _USUAL_DIRECTORIES if each in mounts]
        directory = [*(each for each in mounts if mounts[each] == context), *usual, "/app"][0]
        if context or usual:
            service.notes.append("Its directory is a guess from its volumes and build context.")
    service.workdir = absolute(str(directory))
    service.mounts = {**({service.workdir: context} if context else {}), **mounts}
    service.notes.append(
        "It ran in a container. Its workers need the code and its packages on the machine itself."
    )


def _limits(service: Service, definition: Definition) -> None:
    deploy = _table(definition.get("deploy"))
    replicas = str(deploy.get("replicas") or definition.get("scale") or "1")
    if not re.fullmatch("[0-9]{1,9}", replicas) or int(replicas) > REPLICAS_MAX:
        raise Unreadable(f"replicas is not a number up to {REPLICAS_MAX}")
    service.replicas = max(int(replicas), 1)
    if not int(replicas) or definition.get("profiles"):
        service.parameters["is_enabled"] = False
        service.notes.append(
            "Compose does not start it by default, so its instance is not enabled."
        )
    if seconds := seconds_in(str(definition.get("stop_grace_period") or "")):
        service.parameters["stop_timeout"] = seconds
    limits = _table(_table(deploy.get("resources")).get("limits"))
    if size := bytes_in(str(limits.get("memory") or definition.get("mem_limit") or "")):
        service.parameters["max_memory"] = size
    others = [key for key in ("secrets", "configs", "ulimits", "cpus") if definition.get(key)]
    if others := others + (["cpus"] if limits.get("cpus") else []):
        service.notes.append(f"Cyme has no counterpart of {', '.join(others)}.")


def _naming(env: Mapping[str, str], hosts: Sequence[str]) -> list[str]:
    """Return the variables whose values have the name of a service as a host."""
    names = "|".join(map(re.escape, hosts))
    in_url, alone = re.compile(rf"(//|@)({names})([:/]|$)"), re.compile(rf"({names})(:\d+)?")
    return sorted(
        name
        for name, value in env.items()
        if in_url.search(value) or (re.search("HOST|SERVER|ADDR", name) and alone.fullmatch(value))
    )


def _bind_mounts(volumes: Sequence[Any], base: Path) -> Iterator[tuple[str, str]]:
    for volume in volumes:
        if isinstance(volume, dict):
            source, target = str(volume.get("source")), str(volume.get("target"))
        else:
            source, target, *_ = f"{volume}:".split(":")
        if source.startswith((".", "/")) and target.startswith("/"):
            yield absolute(target), absolute(source, base)


def _merged(base: Definition, over: Definition) -> Definition:
    return base | {
        key: _merged(base[key], value)
        if isinstance(value, dict) and isinstance(base.get(key), dict)
        else value
        for key, value in over.items()
    }


def _words(command: Any) -> list[str]:
    try:
        return shlex.split(command) if isinstance(command, str) else [*map(str, _listed(command))]
    except ValueError:
        raise Unreadable("a quote in its command has no end") from None


def _listed(value: Any) -> list[Any]:
    return value if isinstance(value, list) else [] if value is None else [value]


def _table(value: Any) -> Definition:
    return value if isinstance(value, dict) else {}
