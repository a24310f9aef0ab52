"""Builds the command line of a worker from its launch.

The command line is built by ``celery.apps.multi.Node``, which joins its options into one line,
expands ``%`` in it and splits it as a shell would. All input is therefore quoted and escaped first,
so that every value reaches the worker as it was given.

``Node`` would start ``celery worker --detach`` and wait for it, which loads Celery twice and hides
how the worker ends. Here the worker becomes a child with a session of its own: it outlives the
branch as a detached one does, and a running branch notices its exit immediately.
"""

from __future__ import annotations

import shlex
from pathlib import Path

from celery.apps.multi import Node

from cyme.interpreter.programs import COMMAND
from cyme.models.workers import Launch

#: The variable that identifies a worker and its descendants.
MARKER = "CYME_WORKER"

#: The files of a worker. ``celery worker`` itself expands ``%`` in their paths, after ``Node`` did.
_FILES = {"--pidfile": "worker.pid", "--logfile": "worker.log", "--statedb": "worker.state"}


def command_line(launch: Launch, directory: Path) -> list[str]:
    """Return the command line of a worker that has its files in ``directory``."""
    settings = [shlex.quote(f"{setting}={value}") for setting, value in launch.config]
    files = {option: str(directory / name).replace("%", "%%") for option, name in _FILES.items()}
    node = _PlainNode(
        launch.node,
        cmd="-m celery worker",
        options={
            shlex.quote(option): "" if value is None else shlex.quote(value.replace("%", "%%"))
            for option, value in (*launch.options, *files.items())
        },
        extra_args=" ".join(["--", *settings]) if settings else "",
    )
    interpreter, _, _, *rest = node.prepare_argv(node.argv, shlex.quote(launch.python))
    return [interpreter, str(COMMAND), *rest]  # Cyme's replacement for ``python -m celery``


class _PlainNode(Node):  # type: ignore[misc] # Celery has no types
    """A node without default options, for which Celery would create misquoted directories."""

    def _annotate_with_default_opts(self, options: dict[str, str]) -> dict[str, str]:
        return {**options, "-n": self.name}
