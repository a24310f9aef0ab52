"""Runs the programs of a build, and the commands of users. They end with the branch."""

from __future__ import annotations

import os
import time
from collections import deque
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

import gevent.os

from cyme.base.text.masking import masked_text, secrets_of
from cyme.errors import CymeError
from cyme.interpreter.children import spawn
from cyme.interpreter.programs import KILL_AFTER_S, Interpreter, Program, may_execute

#: A program may run for this many seconds.
PROGRAM_S = 3600.0
PROGRAM_END_POLL_S = 0.1

#: The output keeps this many characters. It leaves a longer line out.
OUTPUT_CHARS_MAX = 16_000
#: A failed build keeps this many characters of it.
LOG_CHARS_MAX = 3000


class BuildFailed(CymeError):
    """A step on the way of a bundle has failed. ``log`` is the end of its program's output."""

    def __init__(self, detail: str, log: str = "") -> None:
        super().__init__(detail)
        self.log = log[-LOG_CHARS_MAX:]


def failure_of(error: CymeError | OSError) -> BuildFailed:
    if isinstance(error, OSError):
        where = f" ({error.filename})" if error.filename else ""
        return BuildFailed(f"{error.strerror or error}{where}")
    return error if isinstance(error, BuildFailed) else BuildFailed(error.detail)


class Output:
    """The last whole lines of a program. A cut line could show a part of a secret."""

    def __init__(self) -> None:
        self.skipped = 0
        self._lines: deque[str] = deque()
        self._chars = 0

    def __str__(self) -> str:
        return "".join(self._lines)

    def read(self, fd: int, secrets: Collection[str]) -> None:
        """Read a pipe to its end."""
        rest = b""
        try:
            while piece := gevent.os.nb_read(fd, OUTPUT_CHARS_MAX):
                *lines, rest = (rest + piece).split(b"\n")
                rest = rest[-OUTPUT_CHARS_MAX:]
                for line in lines:
                    self._add(line, secrets)
                gevent.sleep(0)  # a pipe that is never empty would stop all other greenlets
        finally:
            if rest:
                self._add(rest, secrets)

    def add_note(self, text: str) -> None:
        """Add a line of Cyme's own."""
        self._add(f"cyme: {text}".encode(), ())

    def _add(self, line: bytes, secrets: Collection[str]) -> None:
        shown = line.rstrip(b"\r").rpartition(b"\r")[2]  # the last state of a progress bar
        text = shown.decode(errors="replace") if len(shown) < OUTPUT_CHARS_MAX else "(a long line)"
        self._lines.append(masked_text(text.replace("\0", ""), secrets) + "\n")
        self._chars += len(self._lines[-1])
        while self._chars > OUTPUT_CHARS_MAX:
            self._chars -= len(self._lines.popleft())
            self.skipped += 1


def run(
    interpreter: Interpreter,
    command: Sequence[str | Path],
    *,
    what: str,
    env: Mapping[str, str],
    cwd: Path,
    check: Callable[[], None],
    output: Output | None = None,
) -> None:
    """Run a program to its end, or raise ``BuildFailed`` or ``OSError``.

    Args:
        what: Names the program in an error.
        check: Is called while the program runs, and ends it by raising.
    """
    output = output or Output()
    deadline = time.monotonic() + PROGRAM_S
    check()
    with started(
        interpreter, command, env, cwd, [partial(output.read, secrets=secrets_of(env))]
    ) as program:
        while (
            status := program.ended.wait(PROGRAM_END_POLL_S)
        ) is None and time.monotonic() < deadline:
            check()
    if status is None:
        raise BuildFailed(f"{what} has not ended after {PROGRAM_S:.0f} s", str(output))
    if status != 0:
        how = f"with exit code {status}" if status > 0 else f"by signal {-status}"
        raise BuildFailed(f"{what} ended {how}", str(output))


def _is_program(path: Path) -> bool:
    return may_execute(path) and path.is_file()


@contextmanager
def started(
    interpreter: Interpreter,
    command: Sequence[str | Path],
    env: Mapping[str, str],
    cwd: Path,
    readers: Sequence[Callable[[int], None]],
) -> Iterator[Program]:
    """Yield a program, which ends with the block, or raise ``BuildFailed`` or ``OSError``.

    Each reader gets a pipe. The first has standard output, and the last has standard error.
    """
    name, *arguments = map(str, command)
    places = [cwd] if "/" in name else map(Path, os.get_exec_path(env))
    path = next((str(each / name) for each in places if _is_program(each / name)), None)
    if path is None:
        raise BuildFailed(f"there is no program {name!r} that the branch may execute")
    words, env = interpreter.confined([path, *arguments], env)
    with ExitStack() as stack:
        with ExitStack() as until_spawned:
            sinks = []
            for read in readers:
                source, sink = os.pipe()
                stack.callback(os.close, source)
                until_spawned.callback(os.close, sink)
                sinks.append(sink)
                os.set_blocking(source, False)
                reader = gevent.spawn(read, source)
                stack.callback(reader.kill)
                stack.callback(reader.join, KILL_AFTER_S)
            child = spawn(words, env=env, cwd=str(cwd), output_fd=sinks[0], error_fd=sinks[-1])
        program = interpreter.watch(child)
        stack.callback(program.end)
        yield program
