"""How a user's command starts in the code of an app, for ``--before`` and ``exec``."""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path

from msgspec import Struct

from cyme.base.text.words import listed
from cyme.brokers.urls import settled
from cyme.controller.application.launch_variables import broker_overrides
from cyme.controller.application.locations import LOCATION_VARIABLE, location_of
from cyme.controller.application.sources import source_of
from cyme.interpreter import as_user
from cyme.interpreter.programs import Interpreter, check_paths
from cyme.models.application import Application
from cyme.models.records import Broker, WorkerSpec, env_map
from cyme.values import replace, repr_without
from cyme.worker_protocol.other_user import HOME_VARIABLE


class Invocation(Struct, frozen=True):
    command: Sequence[str]
    env: Mapping[str, str]
    cwd: Path

    __repr__ = repr_without("env")

    def with_broker(
        self, spec: WorkerSpec, application: Application | None, default: Broker
    ) -> Invocation:
        """Lead the command's tasks to the broker of the workers."""
        may_have_own = spec.application_name and (application is None or application.broker)
        if spec.broker is None and may_have_own:
            return self
        url = settled(spec.broker or default).url
        settings = application.said if application else ()
        return replace(self, env={**self.env, **broker_overrides(url, settings, self.env)})

    def as_user(self, user: str, group: str) -> Invocation:
        if not (user or group) or HOME_VARIABLE in self.env:  # a home has its user anyway
            return self
        return replace(self, command=as_user.wrapped(self.command, user, group))


def invocation_of(command: Sequence[str], spec: WorkerSpec, interpreter: Interpreter) -> Invocation:
    """Return how a command starts, for a spec with the directories of this branch.

    Raises:
        WorkerStartFailed: This machine lacks the interpreter or the directory.
    """
    python = spec.python or sys.executable
    workdir = interpreter.directory(spec.workdir)
    check_paths(python, workdir)
    source = source_of(spec, python)
    location = location_of(workdir, python)
    variables = interpreter.environment(dict(source.env) if source else env_map(spec))
    env = {
        "PYTHONUNBUFFERED": "1",
        **variables,
        "PATH": f"{Path(python).parent}{os.pathsep}{variables.get('PATH', os.defpath)}",
        # The branch keeps a bundle that this variable names, wherever the process goes.
        LOCATION_VARIABLE: json.dumps([location.workdir, location.environment]),
    }
    program = python if command[0] in {"python", "python3"} else command[0]
    return Invocation([program, *command[1:]], env, Path(workdir))


def note_of_written(files: Sequence[str]) -> str:
    """Name the files that only one shipped directory has, such as a migrated SQLite database."""
    names = listed([ascii(each) for each in files])
    return (
        f"the command has written {names} into the shipped directory. Other machines and "
        "later releases do not get that, so keep data outside of the project."
    )
