"""``cyme``: the entry point.

The command line of a watch may have passwords, and a watch runs for months. So the first
interpreter moves the line into a variable, and replaces itself with a second one. That one reads
the line, and becomes the watch. It repeats each import of the first, so this module imports next
to nothing.
"""

from __future__ import annotations

import os
import sys

from cyme.base.runtime.windows import IS_WINDOWS

_WATCHES = ("watch", "flower")
_HIDDEN_LINE = "_CYME_COMMAND_LINE"
#: The imports of a watch make many objects, and hardly any garbage.
_OBJECTS_PER_COLLECTION = 100_000


def main() -> None:
    """Run the command line of this process and exit with its code."""
    hidden = os.environ.pop(_HIDDEN_LINE, None)
    if hidden is None and not IS_WINDOWS:
        _hide_line_of_watch(sys.argv[1:])
    if hidden is not None:
        import gc  # noqa: PLC0415 - only the second interpreter needs it

        gc.set_threshold(_OBJECTS_PER_COLLECTION)
    from ast import literal_eval  # noqa: PLC0415 - the first interpreter needs none

    from cyme.cli.root import run_and_exit  # noqa: PLC0415 - likewise

    run_and_exit(sys.argv[1:] if hidden is None else literal_eval(hidden))


def _hide_line_of_watch(words: list[str]) -> None:
    """Replace this process if the line may start a watch. Any other line works there too."""
    may_be_value = False
    for word in words:
        if word in _WATCHES:
            # -P keeps a project's celery.py in the current directory from shadowing a library.
            shown = [sys.executable, "-P", "-m", "cyme.cli", word]
            os.execve(sys.executable, shown, {**os.environ, _HIDDEN_LINE: ascii(words)})  # noqa: S606
        is_option = word.startswith("-")
        if not (is_option or may_be_value):
            return  # this word is another command, or follows one
        may_be_value = is_option


def become_watch(options: list[str], variables: dict[str, str]) -> None:
    """Run ``cyme-branch --watch`` in this process, with exactly these variables, and exit."""
    from cyme.branch.__main__ import main as run_branch  # noqa: PLC0415 - only for a watch

    os.environ.clear()
    os.environ.update(variables)
    sys.argv[1:] = ["--watch", *options]
    # With --detach, the branch starts this line once more.
    sys.orig_argv[1:] = ["-P", "-m", "cyme.branch", *sys.argv[1:]]
    run_branch()
