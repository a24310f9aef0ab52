"""Finds Celery's commands in a text of any format, such as a script, a manifest or a README.

The result is a guess. Conditions do not count, and the last assignment of a variable wins.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Final

from cyme.cli.importing.services import VARIABLE, Service, Sources, interpolated
from cyme.cli.importing.workers import is_declarable

_LINE_CHARS_MAX: Final = 4_000
_COMMANDS_MAX: Final = 100

#: Replaces a line end within a command. It separates words, and still counts as a line.
_JOINED: Final = "\x1f"
_CONTINUED: Final = re.compile(
    r"""
      \\ [ \t]* \n                                # a backslash
    | (?<=["'],) [ \t]* \n                        # within a list of strings
    | (?<=\[) [ \t]* \n                           # at its start
    | \n [ \t]*+ -[ ]+                            # an item of a YAML list,
      (?= [^\s:] \S*+ (?<!:) [ \t]* $ )           # which is one word and no key
    | \n [ \t]*+ args:                            # the arguments of a container
    | \n [ \t]++ (?= --?\w | worker\b (?![:.]) )  # a folded text
    """,
    re.VERBOSE | re.MULTILINE,
)
#: No file states the value of these.
_PLACEHOLDER: Final = re.compile(
    r"""
      \$? \{\{ [^{}\n]* \}\}     # {{ .Values.queue }}
    | \$\( [^()\n]* \)+          # $(nproc --all)
    | (?<!\$) \{ \w [^{}\s]* \}  # {queue}
    | < [\w-]+ >                 # <queue>
    | \$\d                       # $1
    """,
    re.VERBOSE,
)
#: The references of Make, Kubernetes, supervisord and templates, in the form of a shell.
_REFERENCES: Final = (
    (re.compile(r"\$\$"), "$"),  # the escape of Make and Compose
    (re.compile(r"\$\{\d:?-([^{}\n]*)\}"), r"\1"),  # ${1:-default}
    (re.compile(r"\$[@*]|\$\{\w*(@|\[@\])\}"), ""),  # $@ and ${ARGS[@]}
    (re.compile(r"\$\((\w+)\)"), r"${\1}"),  # $(NAME)
    (re.compile(r"%\((?:ENV_)?(\w+)\)[sd]"), r"${\1}"),  # %(ENV_NAME)s
    (_PLACEHOLDER, "${_}"),
)
_ASSIGNMENT: Final = re.compile(
    rf"""
    [ \t]* (?: (?: export | readonly | local | ENV | ARG ) [ ]+ )?
    ({VARIABLE})
    (?: [ ]* [:?]?= [ ]* (?: "([^"]*)" | '([^']*)' )  # a value in quotes
      | = (\S*)                                       # a shell takes one word
      | [ ]* [:?]?= [ ]* (.*)                         # Make takes the rest of the line
    )
    """,
    re.VERBOSE,
)
_PUNCTUATION: Final = re.compile(
    r"""
      \\? ["'] , (?= [\s"'\]] )  # the end of a string in a list
    | \\? ["']                   # any other quote
    | [\[\]]
    """,
    re.VERBOSE,
)
_COMMAND: Final = re.compile(
    r"""
    (?: (?<![\w.-]) celery
      | \ue000 \w* CELERY \w* \ue001  # an unset variable such as $CELERY_BIN
    )
    \s+ (?= - | worker\b | multi\b | beat\b )
    ( (?: (?!\d>) [^`;&|#<>)] )* )    # the arguments, up to an operator of the shell
    """,
    re.VERBOSE,
)
_QUEUES: Final = re.compile(
    r"""
    (?<!\S)
    (?: -Q (?!:) \s* | --queues [\s=]+ )  # -Q:1 is for one node of celery multi
    (\S+)
    """,
    re.VERBOSE,
)


def services(path: Path, sources: Sources) -> Iterator[Service]:
    """Yield a service for each command, which is named after its line."""
    variables = dict(sources.environ)
    number = 1
    count = 0
    for line in _CONTINUED.sub(_JOINED, sources.text(path)).split("\n"):
        is_comment = line.lstrip().startswith(("#", ";")) and path.suffix != ".py"
        if len(line) <= _LINE_CHARS_MAX and not is_comment:
            for offset, command in _commands(line, variables):
                yield _service(path, number + offset, command, variables)
                count += 1
        if count >= _COMMANDS_MAX:
            return
        number += 1 + line.count(_JOINED)


def _commands(line: str, variables: dict[str, str]) -> Iterator[tuple[int, str]]:
    """Yield the commands in a line with their offsets in lines, and note its assignment."""
    if "=" not in line and "celery" not in line.lower():
        return
    for pattern, replacement in _REFERENCES:
        line = pattern.sub(replacement, line)
    if assigned := _ASSIGNMENT.match(line):
        value = "".join(assigned.groups("")[1:])
        variables[assigned[1]] = interpolated(value, variables)[:_LINE_CHARS_MAX]
    if "celery" in line.lower():
        line = _PUNCTUATION.sub(" ", interpolated(line, variables))
        for found in _COMMAND.finditer(line):
            # The quote in --queues="a" has become a space.
            arguments = re.sub(r"=\s+(?![\s-])", "=", found[1])
            yield line.count(_JOINED, 0, found.start()), arguments


def _service(path: Path, number: int, command: str, variables: Mapping[str, str]) -> Service:
    queues = (name for each in _QUEUES.findall(command) for name in each.split(",") if name)
    hides_queues = not all(map(is_declarable, queues))
    words = (_QUEUES.sub("", command) if hides_queues else command).split()
    return Service(
        origin=f"{path}:{number}",
        name=f"line-{number}",
        commands=[["celery", *words]],
        env={"CELERY_APP": variables["CELERY_APP"]} if "CELERY_APP" in variables else {},
        hides_queues=hides_queues,
    )
