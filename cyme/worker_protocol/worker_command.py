"""The names by which a branch passes the parameter ``worker_command`` to an interpreter."""

from __future__ import annotations

#: The command, with a shell's quotes. Every user can read a command line, so it is a variable.
COMMAND_VARIABLE = "CYME_WORKER_COMMAND"

#: With this option a program takes the command's application. Its name then serves only messages.
OF_COMMAND = "--app-of-command"
