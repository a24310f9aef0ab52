"""The name by which a branch passes the parameter ``worker_command`` to an interpreter."""

from __future__ import annotations

#: The command, with a shell's quotes. Every user can read a command line, so it is a variable.
COMMAND_VARIABLE = "CYME_WORKER_COMMAND"
