"""Runs a user's regular expression in a process of its own.

A match may never end, and Python keeps the GIL meanwhile. So a thread would stop the branch too.
"""

from __future__ import annotations

import json
import os
import re
import signal
import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import gevent
from gevent import socket

from cyme.errors import InvalidRequest, Unavailable
from cyme.interpreter.children import spawn
from cyme.models.worker_log import MARK

_PROGRAM = str(Path(__file__).with_name("pattern_program.py"))

#: How long the program may take for one answer on a busy machine, in seconds.
_ANSWER_TIMEOUT_S = 10.0
_EXIT_TIMEOUT_S = 2.0

_TOO_SLOW = (
    "is a pattern that takes too long; avoid a repetition within a repetition, as in (a+)+, and "
    ".* at its start"
)


@contextmanager
def marking(
    pattern: str, *, ignores_case: bool, env: Mapping[str, str]
) -> Iterator[Callable[[str], str]]:
    """Yield a function that puts ``MARK`` around each match in whole lines."""
    ours, theirs = socket.socketpair()
    with ours, theirs, ours.makefile("rb") as answers:
        end = theirs.fileno()
        os.set_blocking(end, True)
        command = [sys.executable, "-I", "-S", _PROGRAM]
        child = spawn(command, env=env, cwd="/", input_fd=end, output_fd=end)
        theirs.close()
        ours.settimeout(_ANSWER_TIMEOUT_S)

        def ask(request: object) -> Any:
            with suppress(OSError, ValueError):
                ours.sendall(json.dumps(request).encode() + b"\n")
                return json.loads(answers.readline())
            gevent.wait([child.ended], _EXIT_TIMEOUT_S)
            if child.ended.value == -signal.SIGVTALRM:
                raise InvalidRequest.of("q", _TOO_SLOW)
            raise Unavailable("The search for the pattern has failed. Search for a plain text.")

        try:
            if fault := ask([pattern, re.IGNORECASE if ignores_case else 0, MARK]):
                raise InvalidRequest.of("q", f"is not a valid pattern: {fault}")
            yield ask
        finally:
            child.abandon()
