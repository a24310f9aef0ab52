"""Finds the application and its interpreter, and reads Flower's options there."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from cyme.cli.exits import BadUsage
from cyme.cli.flower.options import NAMES, Option, of_configuration, of_variables
from cyme.cli.project.interpreters import find_python

_READER: Final = Path(__file__).parents[2] / "inside" / "programs" / "flower_options.py"

#: An application and its configuration file have this long to load, in seconds.
READER_TIMEOUT_S: Final = 300.0


def interpreter(environ: Mapping[str, str]) -> str:
    """Return the project's interpreter, else that of the ``celery`` command, else Cyme's own."""
    if named := environ.get("CYME_WATCH_PYTHON"):
        return named
    found = find_python([Path.cwd()], None, environ)
    return (found.is_guess and _of_celery_command(environ)) or found.path


def read_options(python: str, app: str, conf: str, environ: Mapping[str, str]) -> dict[str, Option]:
    """Return the options of the variables as the application leaves them, and of the file."""
    request = {"app": app, "conf": conf, "names": sorted(NAMES)}
    try:
        ended = subprocess.run(  # noqa: S603 - the user's interpreter
            [python, str(_READER)],
            input=json.dumps(request).encode(),
            stdout=subprocess.PIPE,
            env=environ,
            timeout=READER_TIMEOUT_S,
            check=False,
        )
        answer = json.loads(ended.stdout)
    except OSError as exc:
        raise BadUsage(f"The interpreter {python} cannot be run: {exc.strerror}.") from None
    except (subprocess.TimeoutExpired, ValueError):
        raise BadUsage(f"{python} did not report the options of {app or conf}.") from None
    if "error" in answer:
        raise BadUsage(
            f"{answer['error'].rstrip('.')}. The interpreter was {python}; CYME_WATCH_PYTHON names "
            "another."
        )
    return of_variables(answer["variables"]) | of_configuration(answer["values"], answer["file"])


def _of_celery_command(environ: Mapping[str, str]) -> str:
    """Return the interpreter in the first line of the ``celery`` on ``PATH``; empty for none."""
    command = shutil.which("celery", path=environ.get("PATH"))
    if command is None or not os.access(command, os.R_OK):
        return ""
    with Path(command).open(errors="replace") as script:
        python = script.readline().removeprefix("#!").strip()
    is_python = Path(python).name.startswith("python") and os.access(python, os.X_OK)
    return python if is_python else ""
