"""Finds the commands with which the Dockerfiles of production install their packages."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from pathlib import Path, PurePosixPath
from typing import Final

from cyme.base.text import dockerfiles
from cyme.base.text.stages import Stage, stage_of
from cyme.cli.importing.services import text_of
from cyme.cli.project.tree import Tree

#: Stands for a variable without a default.
_UNKNOWN: Final = "\0"

_NAME: Final = re.compile(
    r"""
    ( .* [._-] )?               # worker.Dockerfile
    ( docker | container ) file
    ( [._-] (?!.*ignore) .* )?  # Dockerfile.prod, but not Dockerfile.dockerignore
    """,
    re.VERBOSE | re.IGNORECASE,
)
_OF_WORKERS: Final = re.compile(r"(?i)celery|worker")
_FROM: Final = re.compile(
    r"""
    ^FROM [ ]+ (?: --\S+ [ ]+ )?
    (\S+)                      # the base
    (?: [ ]+ AS [ ]+ (\S+) )?  # the name of the stage
    """,
    re.VERBOSE | re.IGNORECASE | re.MULTILINE,
)
_SOURCE: Final = re.compile(r"(?i)\bfrom=([\w.-]+)")
_RUN: Final = re.compile(r"(?im)^[ \t]*RUN +(.*)")
_CONDITION: Final = re.compile(
    r"""
      \b (if | case) [ ]
    | \|\| (?! [ ]* (true | exit) )  # an alternative that may install something
    | \] [ ]* &&                     # [ -n "$DEV" ] && ...
    """,
    re.VERBOSE,
)
_COMMAND: Final = re.compile(
    r"""
    (?<![\w.-])
    ( uv [ ] (?: sync | export )
    | poetry [ ] (?: install | sync | export )
    | pipenv [ ] (?: install | sync )
    | pip [\d.]* [ ] install
    ) \b
    ( [^;&|>]* )  # the arguments, up to an operator of the shell
    """,
    re.VERBOSE,
)
_NO_DEV: Final = re.compile(r"""\bUV_NO_DEV[= ]["']?(1|true)""")
#: These options take a value.
_VALUED: Final = frozenset({
    "-r", "--requirement", "-E", "--extra", "--extras", "--no-extra", "--group", "--no-group",
    "--only-group", "--with", "--without", "--only", "--categories", "-c", "--constraint",
    "--no-binary", "--only-binary", "-t", "--target", "--prefix", "-f", "--find-links",
    "--upgrade-strategy", "--progress-bar", "--root-user-action", "--trusted-host",
})  # fmt: skip


class Tool(StrEnum):
    UV = "uv"
    POETRY = "poetry"
    PIPENV = "pipenv"
    PIP = "pip"


@dataclass(frozen=True, slots=True, kw_only=True)
class Install:
    """One command. ``options`` has the values of each option, and the arguments under ``""``."""

    file: str
    tool: Tool
    action: str
    options: dict[str, list[str]] = field(repr=False)
    is_doubtful: bool  # whether a condition or a variable decides what it installs

    def has(self, *options: str) -> bool:
        return any(each in self.options for each in options)

    def values(self, *options: str) -> list[str]:
        return [value for each in options for value in self.options.get(each, ())]


def installs_in(tree: Tree, workdir: Path) -> list[list[Install]]:
    """Return the commands of each Dockerfile, in groups of equal rank and with the best first."""
    above = tree.upwards(workdir)
    ranks: dict[tuple[object, ...], list[Install]] = {}
    for name in (each for each in tree.names if _NAME.fullmatch(each.rpartition("/")[2])):
        path = tree.root / name
        stage = stage_of(name)
        if stage > Stage.UNSTATED or dockerfiles.is_of_another_service(name):
            continue
        distance = above.index(path.parent) if path.parent in above else len(above)
        parts = PurePosixPath(name).parts
        rank = not _OF_WORKERS.search(name), stage, distance, "contrib" in parts, len(parts)
        ranks.setdefault(rank, []).extend(_installs(name, text_of(path)))
    return [ranks[each] for each in sorted(ranks)]


def _installs(file: str, text: str) -> Iterator[Install]:
    text = re.sub(r"(?m)^[ \t]*#.*\n?", "", text)
    text = re.sub(r"\\[ \t]*\r?\n", " ", text)
    text = _of_production(dockerfiles.expanded(text, unknown=_UNKNOWN))
    for line in _RUN.findall(text):
        for command, rest in _COMMAND.findall(line):
            program, action = command.split()
            options = _options(rest)
            if _NO_DEV.search(text):
                options.setdefault("--no-dev", [])
            yield Install(
                file=file,
                tool=Tool(program.rstrip("0123456789.")),
                action=action,
                options=options,
                is_doubtful=_UNKNOWN in rest or _CONDITION.search(line) is not None,
            )


def _of_production(text: str) -> str:
    """Return the stage of the workers' image, with the stages that it is made from."""
    starts = [each.start() for each in _FROM.finditer(text)]
    stages: dict[str, tuple[str, str]] = {}  # the base and the text, by the name
    for number, (start, end) in enumerate(zip(starts, [*starts[1:], None], strict=False)):
        base, name = _FROM.findall(text[start:end])[0]
        stages[name.lower() or str(number)] = base.lower(), text[start:end]
    usable = [each for each in reversed(stages) if stage_of(each) <= Stage.UNSTATED]
    usable.sort(key=lambda each: (not _OF_WORKERS.search(each), stage_of(each)))
    used = usable[:1]
    for name in used:  # it grows meanwhile
        base, lines = stages[name]
        sources = {base, *_SOURCE.findall(lines.lower())}
        used += sorted(sources.intersection(stages).difference(used))
    bases = usable[:1]
    for name in bases:  # as above
        bases += {stages[name][0]}.intersection(stages).difference(bases)
    # An image may copy a wheel or a file from a stage that has the tools of developers.
    used = [each for each in used if each in usable or each in bases]
    return "\n".join(lines for name, (_, lines) in stages.items() if name in used)


def _options(text: str) -> dict[str, list[str]]:
    options: dict[str, list[str]] = {}
    words = iter(_words(text))
    for word in words:
        name, has_value, value = word.partition("=")
        if name in _VALUED:
            options.setdefault(name, []).append(value if has_value else next(words, ""))
        elif word.startswith("-"):
            options.setdefault(name, [])
        else:
            options.setdefault("", []).append(word)
    return options


def _words(text: str) -> Sequence[str]:
    try:
        return shlex.split(text)
    except ValueError:  # the command is within the quotes of another
        return text.replace('"', "").replace("'", "").split()
