"""Reads the settings of an application for a branch that is still starting.

A branch needs about as long for its own imports as a small application needs to load. ``cyme dev``
runs this program beside its branch, so that both happen at once. The branch then finds the settings
in its directory, as after a restart. If they are missing or outdated, it loads the application.

The arguments are the branch's directory, and the app's parameters as JSON.
"""

from __future__ import annotations

import json
import sys
from contextlib import suppress
from pathlib import Path

from cyme.application.launch import source_of
from cyme.application.loader import ApplicationLoader
from cyme.branch.directory import APPLICATIONS_DIR
from cyme.errors import WorkerStartFailed
from cyme.interpreter.programs import GRACE_S, Interpreter
from cyme.models.records import WorkerSpec
from cyme.settings import worker_environment


def read_ahead(directory: Path, spec: WorkerSpec) -> None:
    source = source_of(spec, sys.executable)
    assert source is not None
    interpreter = Interpreter(directory, worker_environment())
    with suppress(WorkerStartFailed):  # the branch meets the same error, and reports it
        ApplicationLoader(directory / APPLICATIONS_DIR, interpreter).load(source)
    interpreter.stop(GRACE_S)


if __name__ == "__main__":
    read_ahead(Path(sys.argv[1]), WorkerSpec(**json.loads(sys.argv[2])))
