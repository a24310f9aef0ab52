"""The three users of an ``Interpreter``. As a program, it is a branch that a test can kill."""

import os
import sys
from contextlib import suppress
from pathlib import Path

from cyme.branch.system_clock import SystemClock
from cyme.brokers.tasks.application import ApplicationTasks
from cyme.controller.application.loader import ApplicationLoader
from cyme.errors import CymeError
from cyme.hosting.supervisor.celery_multi.fork_server import NotForked
from cyme.hosting.supervisor.celery_multi.fork_servers import ForkServers
from cyme.interpreter.programs import Interpreter
from cyme.models.application import ApplicationSource
from cyme.models.workers import CodeVersion
from cyme.values import replace
from tests.launches import launch

BRANCH_ONLY = {"CYME_DATABASE": "postgresql://u:hush@h/db", "NOTIFY_SOCKET": "/run/x"}


def interpreter_in(directory):
    return Interpreter(directory, {**os.environ, **BRANCH_ONLY, "INHERITED": "yes"})


def _variables(directory):
    return {"PYTHONPATH": str(directory / "code"), "PLACE": str(directory)}


def source_in(directory):
    variables = tuple(_variables(directory).items())
    return ApplicationSource(celery_app="sample_app", python=sys.executable, env=variables)


def reader(interpreter, directory, _timeout_s):
    with suppress(CymeError):
        ApplicationLoader(directory / "kept", interpreter).load(source_in(directory))


def sender(interpreter, directory, timeout_s):
    source = replace(source_in(directory), python="")  # as for an app that names no interpreter
    tasks = ApplicationTasks(source, interpreter, SystemClock())
    with suppress(CymeError):
        tasks.load(timeout_s=timeout_s)
        tasks.stop()


def fork_server(interpreter, directory, timeout_s):
    wanted = launch("memory://", env=_variables(directory), workdir=None)
    with suppress(NotForked):  # an application that starts a process is not forked
        ForkServers(directory / "workers", interpreter).fork(wanted, CodeVersion(), timeout_s)


USERS = (reader, sender, fork_server)

if __name__ == "__main__":
    directory = Path(sys.argv[2])
    globals()[sys.argv[1]](interpreter_in(directory), directory, 600.0)
