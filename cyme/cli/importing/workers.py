"""Computes the parameters of the workers and the beat that a service runs."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from cyme.base.text.masking import is_secret_name
from cyme.cli.importing.commands import Invocation, celery_calls, on_this_machine
from cyme.cli.importing.services import UNKNOWN, VARIABLE, Service, Sources, Unreadable, absolute
from cyme.controller.application.worker_commands import read_worker_command
from cyme.errors import InvalidRequest
from cyme.models.command_lines import (
    BEAT_COMMAND,
    PYTHON,
    WORKER,
    CeleryCommand,
    arguments_of,
    read_command,
    usable_name,
)
from cyme.models.names import check_name
from cyme.models.parameters import check_changes, uncontrolled
from cyme.models.records import Broker
from cyme.models.worker_options import BEAT

#: Celery's example units build their command line from these. No worker reads them.
_OF_THE_COMMAND: Final = re.compile(
    r"CELERY_(BIN|APP|CREATE_(DIRS|RUNDIR|LOGDIR))|VIRTUAL_ENV|CYME_\w*|CELERY(D|BEAT)_"
    r"(NODES|OPTS|MULTI|CHDIR|USER|GROUP|(PID|LOG)_FILE|LOG_LEVEL)"
)
_ENVIRONMENTS: Final = (".venv", "venv", "env", "../.venv", "../venv", "../env")
_READABLE_SCHEDULER: Final = re.compile(
    r"django|(django_celery_beat\.schedulers|celery\.beat)\.\w+"
)
_UNSET: Final = "Its command line needs {}, which no file sets."
_SHEBANG_BYTES_MAX: Final = 512


@dataclass(slots=True, kw_only=True)
class Process:
    """A worker, or a beat."""

    service: Service
    name: str
    command: CeleryCommand
    parameters: dict[str, Any] = field(repr=False)

    @property
    def is_enabled(self) -> bool:
        return bool(self.parameters.get("is_enabled", True))

    @property
    def sends_schedules(self) -> bool:
        """Whether it runs a beat: one that Cyme replaces, or one that stays in the new worker."""
        return self.command.runs_beat or BEAT in self.command.options


def processes_of(service: Service, sources: Sources, given: Mapping[str, str]) -> list[Process]:
    """Return the workers and beats of a service, and add notes on what is left out to it.

    Args:
        given: Parameters that take precedence over the files.

    Raises:
        Unreadable: The service has none.
    """
    calls = celery_calls(service, sources)
    try:
        commands = [(call, each) for call in calls for each in _commands(service, call)]
    except InvalidRequest as exc:
        names = _names(" ".join(word for call in calls for word in call.words))
        raise Unreadable(f"its command line lacks {names}" if names else exc.detail) from None
    running = [(call, each) for call, each in commands if each.action in {WORKER, BEAT_COMMAND}]
    if not running:
        raise Unreadable(_why_nothing(service, [each for _, each in commands]) + _missing(calls))
    if service.hides_queues:
        service.notes.append("A variable or a placeholder hides its queues; list them in 'queues'.")
    processes = []
    for call, command in running:
        _settle_beat(service, command)
        parameters = _parameters(service, call, command, given)
        node = usable_name(UNKNOWN.sub("", command.node).partition("@")[0])
        is_several = sum(each.action == WORKER for _, each in running) > 1
        name = node if is_several and node else usable_name(service.name) or "worker"
        processes.append(
            Process(service=service, name=name, command=command, parameters=parameters)
        )
    return processes


def _settle_beat(service: Service, command: CeleryCommand) -> None:
    """Leave a beat running whose entries Cyme cannot read, and find its file on this machine."""
    options = command.beat_options
    if (file := options.get("-s") or "").startswith("/"):
        options["-s"] = on_this_machine(service, file)
        if options["-s"] is None:
            del options["-s"]
            service.notes.append(
                "Beat's file stays in the container, so intervals start again from zero."
            )
    scheduler = (options.get("--scheduler") or "django").replace(":", ".")
    if _READABLE_SCHEDULER.fullmatch(scheduler):
        return
    why = "Cyme cannot read the entries of its scheduler"
    if command.action == BEAT_COMMAND:
        raise Unreadable(f"{why}, so keep this beat running")
    service.notes.append(f"It keeps -B, because {why}. Never run two such workers.")
    command.options |= options
    options.clear()


def _commands(service: Service, call: Invocation) -> Iterator[CeleryCommand]:
    words = [*call.words]
    if call.is_own:
        yield read_worker_command(words)
        return
    if "multi" in words:
        # Unknown words of celery multi would count as the names of workers.
        for index in reversed(range(len(words))):
            if UNKNOWN.fullmatch(words[index]) and not re.fullmatch(r"-\w(:.*)?", words[index - 1]):
                service.notes.append(_UNSET.format(_names(words.pop(index))))
    yield from read_command(words, call.env)


def _why_nothing(service: Service, commands: list[CeleryCommand]) -> str:
    words = [word for command in service.commands for word in command]
    if any(each.action == "flower" for each in commands):
        return "Flower is not a worker; it can keep running beside Cyme"
    if commands:
        return "its Celery command starts no worker and no beat"
    if not words:
        return "the file has no command for it, and that of its image is not known"
    if any("celery\xa0" in word for word in words):
        return "its command has no-break spaces, at which no shell splits words"
    if re.search(r"(?i)celery|worker|beat", service.name) or "celery" in words:
        return (
            "its command is not 'celery', nor a script on this machine that runs it; if it is a "
            "Python program that starts a worker, set worker_command"
        )
    return "it does not run Celery"


def _missing(calls: list[Invocation]) -> str:
    names = _names(" ".join(word for call in calls for word in call.words))
    return f" (its command line lacks {names})" if names else ""


def _names(text: str) -> str:
    """Return the variables in a text that have no value; empty if there are none."""
    names = dict.fromkeys(UNKNOWN.findall(text))
    return ", ".join(f"${name}" if name else "the output of a command" for name in names)


def _parameters(
    service: Service, call: Invocation, command: CeleryCommand, given: Mapping[str, str]
) -> dict[str, Any]:
    parameters = {**service.parameters, **command.parameters}
    if "celery_app" not in parameters and not call.is_own:
        raise Unreadable(f"its command names no application with -A{_missing([call])}")
    notes = [*command.notes]
    needed = " ".join(call.words).replace(command.node or "\0", "")
    if command.notes and (names := _names(needed)):
        notes.insert(0, _UNSET.format(names))
    workdir = parameters.pop("workdir", call.workdir)
    if workdir is not None and not UNKNOWN.match(workdir):
        workdir = on_this_machine(service, absolute(workdir, call.workdir or "/"))
    parameters["workdir"] = given.get("workdir") or workdir
    python = parameters.pop("python", None) or _interpreter(service, call, parameters["workdir"])
    parameters["python"] = given.get("python") or python
    parameters["env"] = _environment(service, call.env, notes)
    if command.action == WORKER:
        parameters |= {"arguments": _arguments(command, notes), "queues": _queues(command, notes)}
        if command.node:
            notes.append(
                "Its node name is left out: Cyme names a worker INSTANCE@BRANCH. Change the health "
                "checks and routes that use the old name."
            )
    parameters = {name: value for name, value in parameters.items() if value or value is False}
    _drop_refused(parameters, notes)
    if "workdir" not in parameters:
        notes.append("Its directory is not known; give it with --workdir.")
    if "python" not in parameters:
        notes.append("Its interpreter is not known; give it with --python.")
    if service.user:
        notes.append(
            f"It ran as {service.user}. A service runs the app as a user of its own, and any other "
            f"branch as the branch's user. To keep {service.user} on a service, or under a branch "
            f"of root, add --uid={service.user} to arguments."
        )
    service.notes += notes if command.action == WORKER else command.notes
    return parameters


def _environment(service: Service, env: Mapping[str, str], notes: list[str]) -> dict[str, str]:
    variables = {}
    for name, value in env.items():
        if not re.fullmatch(VARIABLE, name):
            notes.append("A variable is left out: its name has more than letters, digits and _.")
        elif "" in UNKNOWN.findall(value):
            notes.append(f"{name} is left out: it is the output of a command.")
        elif name == "PATH" and service.mounts is not None:
            notes.append("PATH is left out: it is that of the container.")
        elif not _OF_THE_COMMAND.fullmatch(name):
            variables[name] = value
    unused = (name for name in env if name != "VIRTUAL_ENV" and _OF_THE_COMMAND.fullmatch(name))
    if names := sorted(unused):
        notes.append(
            f"env leaves out {', '.join(names)}: the command line is made of such variables. Add "
            "those that the application reads itself."
        )
    paths = [name for name, value in variables.items() if value.startswith("/")]
    if paths and service.mounts is not None:
        notes.append(f"Check {', '.join(sorted(paths))}: a path there is one of the container.")
    return variables


def _arguments(command: CeleryCommand, notes: list[str]) -> str:
    options = dict(command.options)
    for name, value in command.options.items():
        if names := _names(value or ""):
            notes.append(f"{name} is left out: it needs {names}.")
        elif name in command.added and is_secret_name(name):
            notes.append(f"{name} is left out: it may be a secret; read it from env instead.")
        else:
            if name in command.added:
                notes.append(f"{name} is not an option of Celery 5; the application must add it.")
            continue
        del options[name]
    return arguments_of(options)


def _queues(command: CeleryCommand, notes: list[str]) -> list[str]:
    if command.excluded_queues and not command.queues:
        notes.append("--exclude-queues is left out: list the other queues in 'queues'.")
    queues = [each for each in command.queues if each not in command.excluded_queues]
    if names := _names(" ".join(queues)):
        # Without its queues the worker would take the tasks of the default queue.
        raise Unreadable(f"its queues need {names}")
    notes += [
        f"The application must declare the queue {each!r}: Cyme declares no queue of such a name."
        for each in queues
        if not is_declarable(each)
    ]
    return queues


def is_declarable(queue: str) -> bool:
    try:
        return bool(check_name("queue", queue))
    except InvalidRequest:
        return False


def _drop_refused(parameters: dict[str, Any], notes: list[str]) -> None:
    """Remove the parameters that a branch would refuse."""
    broker = parameters.get("broker") or parameters.get("env", {}).get("CELERY_BROKER_URL", "")
    if reason := uncontrolled(broker):
        raise Unreadable(reason)
    for name, value in list(parameters.items()):
        if isinstance(value, str) and UNKNOWN.search(value) and "" not in UNKNOWN.findall(value):
            continue  # it is checked when the file is applied
        # A deploy from Windows replaces the project's directory, and its drive with it.
        checked = os.path.splitdrive(value)[1] if name == "workdir" else value
        try:
            check_changes({name: Broker(value) if name == "broker" else checked})
        except InvalidRequest as exc:
            if name in {"celery_app", "worker_command", "queues"}:
                raise Unreadable(f"{name} {exc.faults[0].detail}") from None
            notes.append(f"{name} is left out: it {exc.faults[0].detail}.")
            del parameters[name]


def _interpreter(service: Service, call: Invocation, workdir: str | None) -> str | None:
    """Return the interpreter that runs a call of Celery, None if the files do not name it."""
    if service.mounts is None:
        path = [each for each in call.env.get("PATH", "").split(":") if each.startswith("/")]
        if environment := call.env.get("VIRTUAL_ENV"):
            path.insert(0, f"{environment}/bin")
        if "/" in call.program:
            is_absolute = UNKNOWN.match(call.program)
            return _beside(call.program if is_absolute else absolute(call.program, workdir or "/"))
        for directory in path:
            is_system = directory.startswith(("/usr/", "/bin", "/sbin", "/snap"))
            if not is_system or os.access(f"{directory}/{call.program}", os.X_OK):
                return _beside(f"{directory.rstrip('/')}/{call.program}")
    guesses = (absolute(f"{each}/bin/python", workdir) for each in _ENVIRONMENTS if workdir)
    return next((each for each in guesses if os.access(each, os.X_OK)), None)


def _beside(program: str) -> str | None:
    """Return an interpreter itself, or the interpreter of the script ``celery``."""
    script = Path(program)
    if PYTHON.fullmatch(script.name):
        return program
    with suppress(OSError):
        if script.is_file():
            with script.open("rb") as file:
                line = os.fsdecode(file.readline(_SHEBANG_BYTES_MAX))
            if match := re.match(r"#!\s*(/\S*/python[\d.]*)\s", line):
                return absolute(match[1])
    if str(script.parent).endswith((".local/bin", "/shims")) or program == "/usr/local/bin/celery":
        return None  # pip has put it there for some interpreter elsewhere
    return str(
        script.with_name("python3" if str(script.parent) in {"/usr/bin", "/bin"} else "python")
    )
