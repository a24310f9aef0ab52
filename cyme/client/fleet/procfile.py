"""Writes the instances of a fleet as plain ``celery`` commands, in the format of a Procfile."""

from __future__ import annotations

import re
import shlex
import tomllib
from collections.abc import Iterator, Mapping
from typing import Any

from cyme.client.fleet.exporting import Exported
from cyme.models.bundles import PLACE
from cyme.models.pools import pool_named
from cyme.models.variables import env_of_instance

_BUNDLE = re.compile(rf"(?<![^:]){PLACE}(?![^/:])")
_REFERENCE = re.compile(r"(\$\$|\$\{\w+\})")
#: Celery reads these variables, and a command line would show their passwords.
_VARIABLES = {"broker": "CELERY_BROKER_URL", "result_backend": "CELERY_RESULT_BACKEND"}


def as_procfile(exported: Exported) -> Exported:
    """Return a line for each instance of an exported fleet; secrets stay references."""
    lines = []
    for name, app in tomllib.loads(exported.text)["apps"].items():
        command_of = _shipped_command if name in exported.shipped else _command
        if name in exported.shipped:
            lines.append(
                f"# Run {name} at the top of its project, with its dependencies installed."
            )
        for instance, own in _with_scaled(name, app).items():
            parameters = {**app, "queues": [], **own, "env": env_of_instance(app, own)}
            has_code = "celery_app" in parameters or "worker_command" in parameters
            is_off = not (parameters.get("is_enabled", True) and has_code)
            command = command_of(parameters, _worker(instance, parameters))
            lines.append(f"{'# ' * is_off}{instance.replace('.', '-')}: {command}")
            if "worker_command" in parameters:
                lines.append(f"# Add the queues, pool and options of {instance} to its command.")
        if app.get("scaling"):
            lines.append(
                f"# Nothing scales these workers of {name}. Start as many as its load needs."
            )
        if app.get("follows_beat") and "celery worker" not in app.get(
            "worker_command", "celery worker"
        ):
            lines.append(f"# Start the beat of {name} with the application's own command.")
        elif app.get("follows_beat"):
            lines.append(f"{name.replace('.', '-')}-beat: {command_of(app, _beat(app))}")
        lines += [
            f"# Add the schedule {each} of {name} to the application's beat_schedule."
            for each in app.get("schedules", ())
        ]
        lines += [
            f"# The limit on {task} of {name} does not apply to these workers."
            for task in app.get("limits", ())
        ]
    return Exported("".join(f"{line}\n" for line in lines), exported.variables, exported.shipped)


def _with_scaled(name: str, app: Mapping[str, Any]) -> dict[str, Mapping[str, Any]]:
    """Return the instances of an app, with a worker for each group that only the scaler runs."""
    instances: dict[str, Mapping[str, Any]] = dict(app.get("instances", {}))
    scaling = app.get("scaling", {})
    if scaling.get("is_paused"):
        return instances
    groups: dict[str, list[str]] = {each: [] for each in scaling.get("queues", ())}
    for instance, own in instances.items():
        group = ",".join(sorted(own.get("queues", ())))
        if "max" in scaling or group in groups:
            groups.setdefault(group, []).append(instance)
    if "max" in scaling and not instances:
        groups[""] = []
    for number, (group, members) in enumerate(groups.items(), start=1):
        if not members:
            instances[f"{name}-auto-{number}"] = {"queues": group.split(",") if group else []}
        elif not any(instances[each].get("is_enabled", True) for each in members):
            instances[members[0]] = {
                **instances[members[0]],
                "is_enabled": app.get("is_enabled", True),
            }
    return instances


def _shipped_command(parameters: Mapping[str, Any], words: Iterator[str]) -> str:
    """Return a command that has the directory where it starts in the place of the bundle."""
    top = "${OLDPWD}" if "workdir" in parameters else "${PWD}"  # the variables follow the cd
    local = {"env": {name: _BUNDLE.sub(top, it) for name, it in parameters.get("env", {}).items()}}
    paths = {
        key: _BUNDLE.sub(to, parameters[key])
        for key, to in (("workdir", "."), ("python", top))
        if key in parameters
    }
    return _command({**parameters, **local, **paths}, words)


def _command(parameters: Mapping[str, Any], words: Iterator[str]) -> str:
    env = {**parameters.get("env", {})}
    env |= {name: parameters[key] for key, name in _VARIABLES.items() if key in parameters}
    program = [parameters.get("python", "python"), "-m", "celery"]
    application = ["-A", parameters.get("celery_app", "cyme.tasks")]
    if "worker_command" in parameters:
        action, *_ = words
        program = _own_command(parameters, action)
        application = []
        words = iter(())
    return " ".join(
        [
            *(["cd", _quoted(parameters["workdir"]), "&&"] if "workdir" in parameters else []),
            *(f"{name}={_quoted(value)}" for name, value in env.items()),
            "exec",
            *map(_quoted, (*program, *application, *words)),
        ]
    )


def _own_command(parameters: Mapping[str, Any], action: str) -> list[str]:
    """Return the words of a worker command, or of the beat that goes with it."""
    program, *words = shlex.split(parameters["worker_command"])
    if action != "worker":
        words[words.index("worker") :] = [action]
    if program.endswith(".py"):
        return [parameters.get("python", "python"), program, *words]
    if "/" not in program and "python" in parameters:
        program = f"{parameters['python'].rpartition('/')[0]}/{program}"
    return [program, *words]


def _worker(name: str, parameters: Mapping[str, Any]) -> Iterator[str]:
    yield from ("worker", "-n", f"{name}@%h")
    if parameters["queues"]:
        yield from ("-Q", ",".join(parameters["queues"]))
    if "pool" in parameters:
        yield from ("-P", parameters["pool"])
    most = parameters.get("max_concurrency") or parameters.get("min_concurrency")
    least = parameters.get("min_concurrency", 1)
    if most and least != most and pool_named(parameters.get("pool")).can_autoscale:
        yield f"--autoscale={most},{least}"
    elif most:
        yield f"--concurrency={most}"
    yield from shlex.split(parameters.get("arguments", ""))
    if settings := shlex.split(parameters.get("extra_config", "")):
        yield from ("--", *settings)


def _beat(app: Mapping[str, Any]) -> Iterator[str]:
    yield "beat"
    settings = dict(each.partition("=")[::2] for each in shlex.split(app.get("extra_config", "")))
    for setting, option in (("beat_scheduler", "-S"), ("beat_schedule_filename", "-s")):
        yield from (option, settings[setting]) if setting in settings else ()


def _quoted(text: str) -> str:
    """Return a text of a fleet file as one word for a shell, with the same references."""
    parts = (part for part in _REFERENCE.split(text) if part)
    words = (f'"{part}"' if part.startswith("${") else _literal(part) for part in parts)
    return "".join(words) or "''"


def _literal(text: str) -> str:
    # A Procfile has one line for a command.
    quoted = shlex.quote(text.replace("$$", "$"))
    return quoted.replace("\n", "'$'\\n''")
