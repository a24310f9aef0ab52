"""Finds the application and its interpreter, and reads Flower's options there."""

from __future__ import annotations

import json
import os
import shutil
import socket
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final, NamedTuple

from cyme.branch.settings.sources import LOADED_APPLICATION_ENV
from cyme.cli.exits import BadUsage
from cyme.cli.flower.options import NAMES, Options, of_variables, with_configuration
from cyme.cli.project.interpreters import Interpreter, find_python

_COMMAND: Final = Path(__file__).parents[2] / "tasks" / "bin" / "celery"
_PROGRAM: Final = ("--program", "cyme.inside.programs.flower_options")

#: An application and its configuration file have this long to load, in seconds.
READER_TIMEOUT_S: Final = 300.0


def interpreter(app: str, environ: Mapping[str, str]) -> str:
    """Return the project's interpreter, else that of the ``celery`` command, else Cyme's own."""
    if named := environ.get("CYME_WATCH_PYTHON"):
        return named
    found = find_python([Path.cwd()], None, environ)
    python = (found.is_guess and _of_celery_command(environ)) or found.path
    # A configuration file alone can do without an interpreter that Cyme cannot use.
    return sys.executable if not app and _is_too_old(python) else python


class Reading(NamedTuple):
    """Flower's options, and the variables that hand the loaded application over to the watch."""

    options: Options
    variables: dict[str, str]


def read_options(
    python: str, app: str, conf: str, environ: Mapping[str, str], defaults: Options
) -> Reading:
    """Return the options of the variables as the application leaves them, and of the file."""
    ours, theirs = socket.socketpair()
    with ours:
        with theirs:
            program = _start(python, environ, theirs)
        try:
            answer = _ask(ours, {"app": app, "conf": conf, "names": sorted(NAMES)})
        except (OSError, ValueError):
            program.kill()
            raise _no_answer(python, app, conf) from None
        except KeyboardInterrupt:  # the signal does not reach the program's own session
            program.kill()
            raise
        options = _options_in(answer, python, defaults)
        if not app:
            program.wait()
            return Reading(options, {})
        ours.set_inheritable(True)
        return Reading(options, {LOADED_APPLICATION_ENV: f"{program.pid}:{ours.detach()}"})


def _start(
    python: str, environ: Mapping[str, str], channel: socket.socket
) -> subprocess.Popen[bytes]:
    try:
        return subprocess.Popen(  # noqa: S603 - the user's interpreter
            [python, str(_COMMAND), *_PROGRAM],
            stdin=channel.fileno(),
            stdout=channel.fileno(),
            env=environ,
            start_new_session=True,  # as every program of a branch
        )
    except OSError as exc:
        raise BadUsage(f"The interpreter {python} cannot be run: {exc.strerror}.") from None


def _ask(channel: socket.socket, request: Mapping[str, object]) -> Any:
    channel.settimeout(READER_TIMEOUT_S)
    channel.sendall(json.dumps(request).encode() + b"\n")
    with channel.makefile("rb") as answers:
        return json.loads(answers.readline())


def _no_answer(python: str, app: str, conf: str) -> BadUsage:
    if _is_too_old(python):
        return BadUsage(
            f"{python} is older than Python 3.8, so Cyme cannot load {app or 'a file'} with "
            "it. Leave -A out, and name the broker in CELERY_BROKER_URL."
        )
    return BadUsage(f"{python} did not report the options of {app or conf}.")


def _options_in(answer: Mapping[str, Any], python: str, defaults: Options) -> Options:
    if "error" in answer:
        raise BadUsage(
            f"{answer['error'].rstrip('.')}. The interpreter was {python}; CYME_WATCH_PYTHON names "
            "another."
        )
    options = {**defaults, **of_variables(answer["variables"])}
    return with_configuration(options, answer["values"], answer["file"])


def _is_too_old(python: str) -> bool:
    return Interpreter(python, "").fails_at("import sys; sys.exit(sys.version_info < (3, 8))")


def _of_celery_command(environ: Mapping[str, str]) -> str:
    """Return the interpreter in the first line of the ``celery`` on ``PATH``; empty for none."""
    command = shutil.which("celery", path=environ.get("PATH"))
    if command is None or not os.access(command, os.R_OK):
        return ""
    with Path(command).open(errors="replace") as script:
        python = script.readline().removeprefix("#!").strip()
    is_python = Path(python).name.startswith("python") and os.access(python, os.X_OK)
    return python if is_python else ""
