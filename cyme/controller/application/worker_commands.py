"""Recognizes an application's own worker command in a command line that Cyme did not write.

The options of a known program become parameters. Those of any other program stay in the command,
because only that program knows their meaning.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Callable, Iterator, Sequence
from typing import Final

from cyme.models.command_lines import BEAT_COMMAND, PYTHON, WORKER, CeleryCommand, read_command
from cyme.models.worker_options import BEAT

#: These take Celery's commands behind the word ``celery``.
KNOWN_PROGRAMS: Final = ("airflow", "nautobot-server", "indico")
_OF_DJANGO: Final = frozenset({"manage.py", "django-admin"})

#: The options of ``airflow celery worker`` that Celery spells differently.
_OF_AIRFLOW: Final = {
    "-q": "-Q", "-a": "--autoscale", "-H": "-n", "--celery-hostname": "-n", "--daemon": "-D",
    "--pid": "--pidfile", "-l": "-f", "--log-file": "-f", "--stdout": "-f", "--stderr": "-f",
    "-u": "--umask",
}  # fmt: skip
#: Those that stay in its command, each with the number of its values.
_KEPT_BY_AIRFLOW: Final = {
    "-s": 0, "--skip-serve-logs": 0, "-v": 0, "--verbose": 0, "-t": 1, "--team": 1,
}  # fmt: skip

_STARTS_WORKER: Final = re.compile(
    r"""\.worker_main\(|(?i:celery|app)\w*\.(Worker\(|start\(\s*(argv=)?\[[^]]*["']worker["'])"""
)

#: Returns the texts of the files that match a pattern in the command's working directory.
ReadFiles = Callable[[str], Sequence[str]]


def is_worker_command(words: Sequence[str], read_files: ReadFiles) -> bool:
    """Return whether a command that is not ``celery`` starts a worker or beat by itself."""
    program, arguments = _split(words)
    if not program:
        return False
    name = _base(program[-1])
    if "celery" in arguments and (name in KNOWN_PROGRAMS or name in _OF_DJANGO):
        return True
    if arguments[:2] in (["celery", WORKER], ["celery", BEAT_COMMAND]):
        # Before the command ``celery`` with an application stands a wrapper.
        return not any(word.startswith(("-A", "--app")) for word in arguments)
    if name in _OF_DJANGO:
        files = [f"*/management/commands/{each}.py" for each in arguments[:1]]
    elif _has_subcommand(arguments) and not re.search("worker|celery", name + " ".join(arguments)):
        return False  # the program may have other jobs too
    elif program[1:2] == ["-m"]:
        files = [program[-1].replace(".", "/") + end for end in (".py", "/__main__.py")]
    else:
        files = program[-1:]
    return any(_STARTS_WORKER.search(text) for each in files for text in read_files(each))


def read_worker_command(words: Sequence[str]) -> CeleryCommand:
    """Return the process that such a command starts, with the parameter ``worker_command``."""
    program, arguments = _split(words)
    name = _base(program[-1])
    before = arguments
    behind = []
    if "celery" in arguments:
        at = arguments.index("celery") + 1
        before = arguments[:at]
        behind = arguments[at:]
    if name == "airflow":
        kept: list[str] = []
        command = read_command(list(_as_of_celery(behind, kept)), {})[0]
        arguments = [*before, WORKER, *kept]
    elif name in KNOWN_PROGRAMS or behind[:1] in ([BEAT_COMMAND], ["flower"]):
        command = read_command(behind, {})[0]
        arguments = [*before, WORKER]
    else:
        has_beat = bool({BEAT, "--beat"}.intersection(arguments))
        command = CeleryCommand(action=WORKER, beat_options={BEAT: None} if has_beat else {})
    command.parameters["worker_command"] = shlex.join([*program, *arguments])
    return command


def program_name(command: str) -> str:
    """Return the name of the program or the module that a worker command runs."""
    program, _ = _split(shlex.split(command))
    return _base("".join(program[-1:])).removesuffix(".py").removesuffix("-server")


def _split(words: Sequence[str]) -> tuple[list[str], list[str]]:
    """Return the program as ``worker_command`` names it, and its arguments.

    The parameter ``python`` replaces the interpreter, and finds the programs of its environment.
    """
    rest = list(words)
    start = []
    if rest and PYTHON.fullmatch(_base(rest[0])):
        rest = rest[1:]
        start = ["python"]
        while rest and rest[0].startswith("-") and rest[0] not in {"-m", "-c"}:
            del rest[: 2 if rest[0] in {"-W", "-X"} else 1]
    if not rest or rest[0] == "-c":
        return [], []
    if rest[0] == "-m":
        return [*start, *rest[:2]], rest[2:]
    is_beside = not start or _folder(words[0]).endswith(_folder(rest[0]).removeprefix("./"))
    if is_beside and re.search(r"/bin/[^/.]+$", rest[0]):
        return [_base(rest[0])], rest[1:]
    return [*start, rest[0]], rest[1:]


def _as_of_celery(words: Sequence[str], kept: list[str]) -> Iterator[str]:
    """Yield Airflow's options as Celery spells them, and add Airflow's own ones to a list."""
    rest = list(words)
    while rest:
        name = rest[0].partition("=")[0] if rest[0].startswith("--") else rest[0][:2]
        attached = rest[0].removeprefix(name)
        if name in _KEPT_BY_AIRFLOW:
            count = 1 if attached else 1 + _KEPT_BY_AIRFLOW[name]
            kept += rest[:count]
            del rest[:count]
        else:
            yield _OF_AIRFLOW.get(name, name) + attached
            del rest[0]


def _has_subcommand(arguments: Sequence[str]) -> bool:
    return bool(arguments) and not arguments[0].startswith("-")


def _base(path: str) -> str:
    return path.rpartition("/")[2]


def _folder(path: str) -> str:
    return path.rpartition("/")[0]
