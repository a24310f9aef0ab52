"""Names the programs that stand before Celery in a command, such as ``nice`` or ``ddtrace-run``.

The arguments of an unknown program may be secrets, so they never count as programs.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import Final

from cyme.cli.importing.services import UNKNOWN

#: These only start the command behind them, or choose its interpreter.
_PLAIN: Final = frozenset({
    "env", "nohup", "setsid", "command", "tini", "dumb-init", "poetry", "uv", "pipenv", "pdm",
    "hatch", "rye",
})  # fmt: skip
_INSTEAD: Final = {
    "newrelic-admin": "call newrelic.agent.initialize() in the application",
    "ddtrace-run": "import ddtrace.auto in the application",
    "opentelemetry-instrument": "call CeleryInstrumentor().instrument() in the application",
    "watchmedo": "start cyme-branch with --autoreload",
    "watchfiles": "start cyme-branch with --autoreload",
    **dict.fromkeys(("envdir", "dotenv", "doppler", "chamber"), "add its variables to env"),
}
#: These take a user, a file or a name before their command.
_WITH_ARGUMENT: Final = frozenset({
    "gosu", "su-exec", "su", "setuidgid", "s6-setuidgid", "chroot", "flock", "envdir", "chamber",
})  # fmt: skip
_KNOWN: Final = frozenset({
    *_PLAIN, *_INSTEAD, *_WITH_ARGUMENT, "nice", "ionice", "chrt", "taskset", "numactl", "prlimit",
    "timeout", "time", "stdbuf", "sudo", "runuser", "setpriv", "chpst", "xvfb-run",
})  # fmt: skip
_SUBCOMMANDS: Final = frozenset({"run", "exec", "run-program", "auto-restart"})
_PROGRAM: Final = re.compile(r"[A-Za-z][\w.+-]*")
#: The next word may be the value of such an option.
_OPEN_OPTION: Final = re.compile(r"-\w|--[\w-]+")


def name_of(word: str) -> str:
    """Return the name of a program without its directory."""
    return UNKNOWN.sub(r"$\1", word.rpartition("/")[2])


def may_be_application(name: str) -> bool:
    """Return whether a word may name a program that is no wrapper."""
    is_wrapper = name in _KNOWN or name in _SUBCOMMANDS or name.endswith(".sh")
    return not is_wrapper and _PROGRAM.fullmatch(name) is not None


def is_argument(words: Sequence[str], index: int) -> bool:
    """Return whether a word is the user, the file or the name that the word before it takes."""
    before = words[index - 1]
    return name_of(before) in _WITH_ARGUMENT or before in {"-u", "--user", "-n", "--name"}


def notes_on(words: Sequence[str]) -> Iterator[str]:
    """Yield a note for each wrapper among some words whose effect is lost."""
    for name in dict.fromkeys(_programs(words)):
        if name not in _PLAIN:
            instead = f"; {_INSTEAD[name]}" if name in _INSTEAD else ""
            yield f"The wrapper {name} is left out: Cyme starts Celery itself{instead}."


def _programs(words: Sequence[str]) -> Iterator[str]:
    program = name_of(words[0])
    yield program
    awaits_argument = program in _WITH_ARGUMENT
    for before, word in pairwise(words):
        name = name_of(word)
        if "=" in word or word in _SUBCOMMANDS or word.startswith("-"):
            continue
        if before != "--" and name not in _KNOWN and not name.endswith(".sh"):
            if program not in _KNOWN or _OPEN_OPTION.fullmatch(before):
                continue
            if awaits_argument:
                awaits_argument = False
                continue
        if _PROGRAM.fullmatch(name):
            program = name
            awaits_argument = name in _WITH_ARGUMENT
            yield program
