"""Lets a fork server load an application before the branch knows the launch of its workers.

The application's settings decide that launch, and another process is still reading them. So the
server begins with a guess, and gets the real options and variables afterwards. The load counts only
if the application has read none of the variables that differ.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from typing import Any

from cyme.inside.programs.fork_server import HEAD_START
from cyme.inside.programs.fork_server.hazards import wrapped

#: These read a variable again at each use, or read it for their caller.
_REREADING = ("celery", "click", "kombu")
_FORWARDING = ("os", "collections.abc", "_collections_abc")


class HeadStart:
    """Notes the variables that the application reads, if this server has a head start."""

    def __init__(self) -> None:
        self.is_given = bool(os.environ.pop(HEAD_START, ""))
        self._read: set[str] = set()

    def traced(self) -> AbstractContextManager[None]:
        if not self.is_given:
            return nullcontext()
        return wrapped(type(os.environ), "__getitem__", self._get)

    def _get(self, original: Any, variables: Any, name: Any) -> Any:
        frame: Any = sys._getframe(2)  # noqa: SLF001 - it is documented; 1 is the wrapper's
        while frame.f_back and frame.f_globals.get("__name__") in _FORWARDING:
            frame = frame.f_back
        if str(frame.f_globals.get("__name__")).partition(".")[0] not in _REREADING:
            self._read.add(os.fsdecode(name) if isinstance(name, bytes) else name)
        return original(variables, name)

    def complete(self, app: Any, arguments: Sequence[str], variables: Mapping[str, str]) -> str:
        """Apply the real command line, and the variables that differ from the guess.

        Returns:
            The name of a variable that comes too late, else nothing.
        """
        # Many libraries copy all variables, and only Cyme uses its own ones, when a worker starts.
        late = {name for name in self._read.intersection(variables) if not name.startswith("CYME_")}
        if "CYME_SETS_BROKER" in variables and app.conf.broker_read_url:
            late.add("CYME_SETS_BROKER")  # only a broker that is missing can be added later
        if late:
            return min(late)
        os.environ.update(variables)
        # The guess has the same modules, and the script may have renamed Cyme's own among them.
        included = [word for word in sys.argv if word.startswith("--include=")]
        sys.argv[1:] = [
            included[0] if word.startswith("--include=") else word for word in arguments
        ]
        return ""
