"""Reads the services of compose files, as the Compose Specification describes them."""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from cyme.base.text.durations import seconds_in
from cyme.base.text.sizes import bytes_in
from cyme.cli.importing.compose_files import ComposeFiles, Definition, listed, table
from cyme.cli.importing.env_files import EnvFiles, imported_variables
from cyme.cli.importing.services import REPLICAS_MAX, Service, Sources, Unreadable, absolute

_OVERRIDDEN: Final = re.compile(r"(docker-)?compose\.ya?ml")
_USUAL_DIRECTORIES: Final = ("/app", "/code", "/usr/src/app", "/src", "/srv/app", "/opt/app")
#: Settings that are read, whose job Cyme does itself, or that concern only a container.
_COVERED: Final = re.compile(
    r"x-.*|variables|directory|image|build|command|entrypoint|environment|env_file|volumes|user"
    r"|working_dir|extends|profiles|scale|deploy|stop_\w+|mem_limit|restart(_policy)?|depends_on"
    r"|links|networks?(_mode)?|container_name|logging|healthcheck|labels|expose|init|tty|stdin_open"
    r"|pull_policy|platform|develop|replicas|resources|(update|rollback)_config|memory"
)


def services(paths: Sequence[Path], sources: Sources) -> Iterator[Service]:
    """Yield the services of some files; a later file overrides an earlier one."""
    first = paths[0]
    options = "".join(f"-f {shlex.quote(str(path))} " for path in paths)
    override = first.with_suffix(f".override{first.suffix}")
    if len(paths) == 1 and _OVERRIDDEN.fullmatch(first.name) and override.is_file():
        sources.notes.append((str(first), f"{override} is not read; name it too if you use it."))
    files = ComposeFiles(sources)
    named = [Path(each) for each in _names_in(sources.environ.get("COMPOSE_ENV_FILES"))]
    variables = files.variables(first.parent, sources.environ, named)
    definitions = files.definitions(paths, variables)
    for name, definition in definitions.items():
        service = Service(
            origin=f"{first}: {name}", name=name, stop=f"docker compose {options}stop {name}"
        )
        try:
            _set_environment(service, definition, variables, sources)
            _set_command(service, definition, sources)
            _limits(service, definition)
        except Unreadable as exc:
            sources.notes.append((service.origin, f"It is left out: {exc.detail}."))
            continue
        _set_profiles(service, definition, _names_in(variables.get("COMPOSE_PROFILES")))
        service.note_ignored(_ignored(definition))
        if hosts := _naming(service.env, list(definitions)):
            service.notes.append(
                f"Check {', '.join(hosts)}: only containers reach a service by its name."
            )
        yield service


def _names_in(text: str | None) -> list[str]:
    return [each.strip() for each in (text or "").split(",") if each.strip()]


def _set_environment(
    service: Service, definition: Definition, variables: Mapping[str, str], sources: Sources
) -> None:
    """Set the variables. Also in an included project, an ``env_file`` sees only ``variables``."""
    for file, entry in definition["env_file"].items():
        try:
            if entry.get("format") == "raw":
                service.env |= _raw_variables(Path(file), sources)
            else:
                files = EnvFiles(variables, outer_wins=True, as_compose=True, values=service.env)
                service.env = imported_variables(Path(file), sources, files)
        except Unreadable as exc:
            if entry.get("required") != "false":
                service.notes.append(f"The variables of an env_file are missing: {exc.detail}.")
    for name, value in definition["environment"].items():
        if (given := definition["variables"].get(name) if value is None else value) is not None:
            service.env[name] = str(given)


def _raw_variables(file: Path, sources: Sources) -> dict[str, str]:
    """Return the variables of a file in which quotes and ``$`` mean nothing."""
    variables = dict(re.findall(r"(?m)^[ \t]*([^#=\s]+)=(.*)$", sources.text(file)))
    sources.private.update(variables.items())
    return variables


def _set_command(service: Service, definition: Definition, sources: Sources) -> None:
    build = table(definition.get("build"))
    build = build and {"context": definition["directory"], **build}
    image = _dockerfile(build, sources)
    entrypoint = definition.get("entrypoint")
    command = definition.get("command")
    if entrypoint is None and command is None:
        command = image.get("CMD")
    if entrypoint is None and "celery" in _words(image.get("ENTRYPOINT"))[:3]:
        entrypoint = image["ENTRYPOINT"]
    is_airflow = any(name.startswith("AIRFLOW__") for name in definition["environment"])
    if entrypoint is None and is_airflow and _words(command)[:2] == ["celery", "worker"]:
        entrypoint = "airflow"  # as in the official image
    service.commands = [[*_words(entrypoint), *_words(command)]]
    service.user = str(definition.get("user") or "")
    _set_directories(service, definition, image, build.get("context"))


def _dockerfile(build: Definition, sources: Sources) -> Definition:
    """Return the last directory, entry point and command in the Dockerfile of a service."""
    instructions: Definition = {}
    with suppress(Unreadable, KeyError):
        text = sources.text(Path(build["context"], build.get("dockerfile") or "Dockerfile"))
        text = _up_to(str(build.get("target") or ""), text)
        pattern = r"(?im)^\s*(WORKDIR|CMD|ENTRYPOINT)[ \t]+(.+?)\s*$"
        for key, value in re.findall(pattern, text.replace("\\\n", " ")):
            instructions[key.upper()] = value if key.upper() == "WORKDIR" else ["sh", "-c", value]
            with suppress(ValueError, RecursionError):
                instructions[key.upper()] = json.loads(value)
    return instructions


def _up_to(stage: str, dockerfile: str) -> str:
    """Return a Dockerfile without the stages behind the one that a service builds."""
    pattern = rf"(?im)^FROM .* AS +{re.escape(stage)}[ \t]*$(?s:.*?)(?=^FROM )"
    found = re.search(pattern, dockerfile)
    return dockerfile[: found.end()] if found else dockerfile


def _set_directories(
    service: Service, definition: Definition, image: Definition, context: str | None
) -> None:
    """Set the directory of a service in its container, and where this machine has its files."""
    mounts = {target: source for target, source in definition["volumes"].items() if source}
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
    if moved := _moved_mounts(service.mounts, service.workdir):
        service.notes.append(f"Nothing is mounted at {', '.join(moved)}; link what it needs there.")


def _moved_mounts(mounts: Mapping[str, str], workdir: str) -> list[str]:
    """Return the mounts beside the code whose files this machine has in another place."""
    code = max((each for each in mounts if Path(workdir).is_relative_to(each)), key=len, default="")

    def on_machine(target: Path) -> Path:
        is_in_code = code and target.is_relative_to(code)
        return mounts[code] / target.relative_to(code) if is_in_code else target

    return sorted(each for each in mounts if on_machine(Path(each)) != Path(mounts[each]))


def _limits(service: Service, definition: Definition) -> None:
    deploy = table(definition.get("deploy"))
    replicas = str(deploy.get("replicas") or definition.get("scale") or "1")
    if not re.fullmatch("[0-9]{1,9}", replicas) or int(replicas) > REPLICAS_MAX:
        raise Unreadable(f"replicas is not a number up to {REPLICAS_MAX}")
    service.replicas = max(int(replicas), 1)
    if not int(replicas):
        service.parameters["is_enabled"] = False
        service.notes.append("It has no replicas, so its instance is not enabled.")
    if seconds := seconds_in(str(definition.get("stop_grace_period") or "")):
        service.parameters["stop_timeout"] = seconds
    limits = table(table(deploy.get("resources")).get("limits"))
    if size := bytes_in(str(limits.get("memory") or definition.get("mem_limit") or "")):
        service.parameters["max_memory"] = size


def _set_profiles(service: Service, definition: Definition, active: Sequence[str]) -> None:
    profiles = [str(each) for each in listed(definition.get("profiles"))]
    if profiles and {"*", *profiles}.isdisjoint(active):
        service.parameters["is_enabled"] = False
        service.notes.append(
            "COMPOSE_PROFILES names none of its profiles, so its instance is not enabled."
        )


def _ignored(definition: Definition) -> Iterator[str]:
    deploy = table(definition.get("deploy"))
    resources = table(deploy.get("resources"))
    for settings in (definition, deploy, *map(table, resources.values())):
        yield from (key for key in settings if settings[key] and not _COVERED.fullmatch(key))
    if None in definition["volumes"].values():
        yield "named volumes"


def _naming(env: Mapping[str, str], hosts: Sequence[str]) -> list[str]:
    """Return the variables whose values have the name of a service as a host."""
    names = "|".join(map(re.escape, hosts))
    in_url = re.compile(rf"(//|@)({names})([:/]|$)")
    alone = re.compile(rf"({names})(:\d+)?")
    return sorted(
        name
        for name, value in env.items()
        if in_url.search(value) or (re.search("HOST|SERVER|ADDR", name) and alone.fullmatch(value))
    )


def _words(command: Any) -> list[str]:
    try:
        return shlex.split(command) if isinstance(command, str) else [*map(str, listed(command))]
    except ValueError:
        raise Unreadable("a quote in its command has no end") from None
