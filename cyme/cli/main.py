"""``cyme``: the entry point and the top-level error handling."""

from __future__ import annotations

import errno
import os
import sys
from collections.abc import Sequence
from contextlib import suppress

import click

from cyme.cli import messages
from cyme.cli.environment import takes_colour, wants_tracebacks
from cyme.cli.exits import Exit, error_text, exit_of
from cyme.cli.root import COMPLETE_VARIABLE, PROGRAM, root
from cyme.cli.text.clean import one_line
from cyme.cli.text.paint import Paint, painted
from cyme.errors import CymeError
from cyme.runtime.windows import IS_WINDOWS, prepare_output
from cyme.text.repeated_options import repetitions

_CLOSED_PIPE = (errno.EPIPE, errno.EINVAL) if IS_WINDOWS else (errno.EPIPE,)
#: Output errors: the reader closed the pipe, or the device is full or broken.
_UNWRITABLE = frozenset({*_CLOSED_PIPE, errno.ENOSPC, errno.EDQUOT, errno.EFBIG, errno.EIO})
_FORESEEN = (click.exceptions.Exit, click.ClickException, CymeError)


def main() -> None:
    """Run the command line of this process and exit with its code."""
    for name, mode in (("stdin", "r"), ("stdout", "w"), ("stderr", "w")):
        if getattr(sys, name) is None:  # it was closed before the program began
            setattr(sys, name, open(os.devnull, mode))  # noqa: PTH123, SIM115 - open until exit
    prepare_output()
    for stream in (sys.stdout, sys.stderr):
        with suppress(AttributeError, ValueError):
            # Escape characters that the terminal's encoding lacks, instead of failing.
            stream.reconfigure(errors="backslashreplace")  # type: ignore[union-attr]
    code = run(sys.argv[1:])
    with suppress(OSError, ValueError):
        sys.stderr.flush()
    sys.exit(code)


def run(arguments: Sequence[str]) -> int:
    """Run a command line and return its exit code. Errors become messages, not tracebacks."""
    try:
        code = _dispatch(arguments)
    except (click.Abort, EOFError, KeyboardInterrupt):
        code = Exit.INTERRUPTED
    except Exception as exc:
        if isinstance(exc, OSError) and exc.errno in _UNWRITABLE and exc.filename is None:
            return _unwritten(exc)
        if wants_tracebacks() and not isinstance(exc, _FORESEEN):
            raise
        _flushed(Exit.FAILED)  # earlier output precedes the error message
        code = _report(exc)
    return _flushed(code)


def _dispatch(arguments: Sequence[str]) -> int:
    """Run a command line without click's ``main``, which would hide a broken pipe."""
    asked = os.environ.get(COMPLETE_VARIABLE)
    if asked:
        from click.shell_completion import shell_complete  # noqa: PLC0415 - only for completion

        return shell_complete(root, {}, PROGRAM, COMPLETE_VARIABLE, asked)
    messages.warn(*repetitions(root, arguments))
    with root.make_context(PROGRAM, list(arguments)) as ctx:
        ctx.meta["arguments"] = arguments  # a refusal may repeat them with a correction
        returned = root.invoke(ctx)
    return returned if isinstance(returned, int) else Exit.OK


def _report(error: Exception) -> int:
    """Print an error, and return its exit code."""
    match error:
        case click.exceptions.Exit():
            return error.exit_code
        case click.UsageError():
            error.show()
            return Exit.USAGE
        case click.ClickException():
            _print_error(error.format_message())
            return Exit.FAILED
        case CymeError():
            if wants_tracebacks():
                import traceback  # noqa: PLC0415 - only with CYME_DEBUG

                traceback.print_exception(error)
            _print_error(error_text(error))
            return exit_of(error)
    _print_error(
        f"Internal error: {type(error).__name__}: {error}. CYME_DEBUG=1 shows the traceback; "
        "please report it."
    )
    return Exit.FAILED


def _print_error(text: str) -> None:
    word = painted(f"{PROGRAM}:", Paint.BAD, colour=takes_colour(sys.stderr))
    with suppress(OSError):
        sys.stderr.write(f"{word} {one_line(text)}\n")


def _flushed(code: int) -> int:
    """Flush standard output. Return ``code``, or the exit code of a failed write."""
    try:
        sys.stdout.flush()
    except OSError as exc:
        return _unwritten(exc)
    return code


def _unwritten(error: OSError) -> int:
    """Report a failed write, unless it is a broken pipe, and return the exit code."""
    # Python flushes again at exit, and would report the error a second time.
    with suppress(OSError, ValueError):
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
    if isinstance(error, BrokenPipeError) or error.errno in _CLOSED_PIPE:
        return Exit.BROKEN_PIPE
    _print_error(f"The output cannot be written: {error.strerror}.")
    return Exit.FAILED
