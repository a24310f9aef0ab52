"""Finds Celery in the command of a service: behind wrappers, in ``sh -c`` and in shell scripts."""

from __future__ import annotations

import glob
import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from cyme.cli.importing import shell
from cyme.cli.importing.env_files import EnvFiles, imported_variables
from cyme.cli.importing.services import (
    UNKNOWN,
    VARIABLE,
    Service,
    Sources,
    Unreadable,
    absolute,
)
from cyme.cli.importing.wrappers import is_argument, may_be_application, name_of, notes_on
from cyme.controller.application.worker_commands import KNOWN_PROGRAMS, is_worker_command
from cyme.models.command_lines import celery_words
from cyme.values import replace

#: Shells and scripts may call each other this deeply, and this often in all.
_DEPTH_MAX: Final = 6
_SCRIPTS_MAX: Final = 100

_ASSIGNMENT: Final = re.compile(rf"({VARIABLE})=(.*)", re.DOTALL)
_SHELLS: Final = frozenset({"sh", "bash", "dash", "ash", "zsh"})
#: These run another program than the words behind them suggest.
_NO_WRAPPERS: Final = frozenset({
    "echo", "printf", "pip", "pip3", "mkdir", "chown", "chmod", "rm", "touch", "pkill", "pgrep",
    "grep", "which", "useradd", "adduser", "docker", "docker-compose", "podman", "ssh", "kubectl",
})  # fmt: skip
_EXPORTS: Final = frozenset({"export", "readonly", "local", "declare"})
#: These take their command as one word.
_OF_ONE_WORD: Final = frozenset({"watchfiles", "su", "runuser", "flock"})
#: These commands have no effect on a worker.
_IDLE: Final = frozenset({"set", "echo", "printf", "sleep", "true", ":", "wait", "exit", "trap"})


@dataclass(slots=True, kw_only=True)
class Invocation:
    """A call of ``celery``, with the directory and the environment that it has."""

    program: str = ""
    words: Sequence[str] = field(default=(), repr=False)
    env: dict[str, str] = field(default_factory=dict, repr=False)
    variables: dict[str, str] = field(default_factory=dict, repr=False)  # of the shell alone
    workdir: str | None = None
    exports_all: bool = False
    is_own: bool = False  # whether ``words`` are the whole of an application's own command

    def copy(self) -> Invocation:
        return replace(self, env=dict(self.env), variables=dict(self.variables))


def celery_calls(service: Service, sources: Sources) -> list[Invocation]:
    """Return the calls of ``celery`` in a service, and add notes on the rest to it."""
    reader = _Reader(service, sources)
    start = Invocation(env=service.env, variables=dict(service.variables), workdir=service.workdir)
    return [call for words in service.commands for call in reader.command(words, start.copy(), 0)]


def on_this_machine(service: Service, path: str) -> str | None:
    """Return the local path for a service's path; None if only its container has it."""
    if service.mounts is None:
        return path
    for target in sorted(service.mounts, key=len, reverse=True):
        if Path(path).is_relative_to(target):
            return absolute(Path(path).relative_to(target), service.mounts[target])
    return None


class _Reader:
    def __init__(self, service: Service, sources: Sources) -> None:
        self._service = service
        self._sources = sources
        self._note = service.notes.append
        self._scripts = 0

    def command(self, words: Sequence[str], call: Invocation, depth: int) -> Iterator[Invocation]:
        """Yield the calls in one command, which may change ``call``."""
        words = _without_prefixes(words, call)
        if not words or name_of(words[0]) in _IDLE:
            return
        name = name_of(words[0])
        if UNKNOWN.fullmatch(words[0]) and {"worker", "multi", "beat"}.intersection(words):
            words[0] = "celery"  # such as ${CELERY_BIN}, from a file that is missing
        if program_and_words := celery_words(words):
            yield replace(call, program=program_and_words[0], words=program_and_words[1])
        elif self._is_own(words, call):
            program = "python" if words[0].endswith(".py") else words[0]
            yield replace(call, program=program, words=words, is_own=True)
        elif name == "eval":
            yield from self._script(" ".join(words[1:]), call, depth)
        elif name in _SHELLS:
            yield from self._shell(words[1:], call, depth)
        elif name not in _NO_WRAPPERS and (start := self._wrapped_at(words, call)):
            yield from self._wrapped(words, start, call, depth)
        elif script := self._shell_script(words[0], call):
            call.variables = shell.arguments(words[1:])
            yield from self._script(script, call, depth)
        elif depth:
            self._note(f"The command {name} is left out: Cyme runs only the worker.")

    def _is_own(self, words: Sequence[str], call: Invocation) -> bool:
        """Return whether a command is an application's own command for a worker or beat."""
        name = name_of(words[0])
        if name in _SHELLS | _NO_WRAPPERS or not may_be_application(name):
            return False
        is_celery_named = words[1:2] == ["celery"] and name not in KNOWN_PROGRAMS
        if is_celery_named and {"APP", "CELERY_APP"}.intersection(call.env):
            return False
        is_found = is_worker_command(words, lambda pattern: self._texts(pattern, call))
        return is_found and not self._shell_script(words[0], call)

    def _texts(self, pattern: str, call: Invocation) -> list[str]:
        path = on_this_machine(self._service, absolute(pattern, glob.escape(call.workdir or "/")))
        with suppress(Unreadable):
            return [self._sources.text(Path(each)) for each in glob.glob(path or "")]  # noqa: PTH207 - it is absolute
        return []

    def _wrapped_at(self, words: Sequence[str], call: Invocation) -> int:
        """Return where the command behind a wrapper begins, if it may start a worker; else 0."""
        start = _wrapped_at(words)
        own = (
            index
            for index in range(1, start or len(words))
            if not is_argument(words, index) and self._is_own(words[index:], call)
        )
        return next(own, start)

    def _wrapped(
        self, words: Sequence[str], start: int, call: Invocation, depth: int
    ) -> Iterator[Invocation]:
        """Yield the calls in the command that begins at ``start``, behind a wrapper."""
        wrapper = words[:start]
        inner = words[start:]
        name = name_of(words[0])
        for word, following in zip(wrapper, [*wrapper[1:], ""], strict=True):
            if assigned := _ASSIGNMENT.match(word):
                call.env[assigned[1]] = assigned[2]
            elif name in {"uv", "poetry"} and word in {"--directory", "-C"}:
                call.workdir = absolute(following, call.workdir or "/")
            elif name == "uv" and word == "--env-file":
                self._load(following, call, as_compose=True)
        if name == "pipenv":
            self._load(".env", call, as_compose=False)
        self._service.notes += notes_on(wrapper)
        is_one_word = " " in inner[0] and name in _OF_ONE_WORD
        yield from self.command(["sh", "-c", *inner] if is_one_word else inner, call, depth + 1)

    def _load(self, path: str, call: Invocation, *, as_compose: bool) -> None:
        if (file := self._file(path, call)) is not None:
            files = EnvFiles(call.env, as_compose=as_compose, keeps_unset=False)
            call.env.update(imported_variables(file, self._sources, files))

    def _shell(self, words: Sequence[str], call: Invocation, depth: int) -> Iterator[Invocation]:
        rest = [*words]
        options = ""
        while rest and rest[0].startswith("-"):
            option = rest.pop(0)
            options += "" if option.startswith("--") else option
            del rest[: 1 if option.endswith("o") else 0]
        if "c" in options and rest:
            call.variables.update(shell.arguments(rest[2:]))
            yield from self._script(rest[0], call, depth)
        elif rest and (file := self._file(rest[0], call)):
            call.variables = shell.arguments(rest[1:])
            yield from self._script(self._sources.text(file), call, depth)
        elif start := self._wrapped_at(rest, call):
            yield from self._wrapped(rest, start, call, depth)

    def _script(self, text: str, call: Invocation, depth: int) -> Iterator[Invocation]:
        self._scripts += 1
        if depth > _DEPTH_MAX or self._scripts > _SCRIPTS_MAX:
            raise Unreadable("its scripts call each other too often")
        for statement in shell.statements(text):
            words = self._expanded(statement.words, call)
            if statement.is_conditional:
                self._skip(words, call, depth)
            elif words[:1] in (["."], ["source"]) and words[1:]:
                yield from self._source(words[1], call, depth)
            elif not self._is_builtin(words, call):
                yield from self.command(words, call.copy(), depth + 1)

    def _expanded(self, words: Sequence[str], call: Invocation) -> list[str]:
        variables = {"PWD": call.workdir or ".", **call.variables, **call.env}
        expanded_words: list[str] = []
        for word in words:
            is_before_command = (
                all(map(_ASSIGNMENT.match, expanded_words)) or expanded_words[0] in _EXPORTS
            )
            is_assignment = is_before_command and bool(_ASSIGNMENT.match(word))
            expanded_words += shell.expanded(word, variables, is_split=not is_assignment)
        return expanded_words

    def _skip(self, words: Sequence[str], call: Invocation, depth: int) -> None:
        """Refuse a condition around Celery, and note a condition around a variable."""
        notes = len(self._service.notes)
        if any(self.command(words, call.copy(), depth + 1)):
            raise Unreadable("its script decides at run time whether and how Celery starts")
        del self._service.notes[notes:]
        if words and (words[0] in {"export", "source", ".", "cd"} or _ASSIGNMENT.match(words[0])):
            self._note("Its script sets variables or a directory under a condition; check them.")

    def _is_builtin(self, words: Sequence[str], call: Invocation) -> bool:
        """Apply a command that changes the shell itself; return whether it is one."""
        match words:
            case [*assigned, "cd", directory] if all(map(_ASSIGNMENT.match, assigned)):
                call.workdir = absolute(directory, call.workdir or "/")
                if UNKNOWN.search(directory):
                    call.workdir = None
            case ["set", "-a" | "+a" as flag] | ["set", "-o" | "+o" as flag, "allexport"]:
                call.exports_all = flag.startswith("-")
            case ["export", *names]:
                for word in names:
                    name, equals, value = word.partition("=")
                    if UNKNOWN.search(name):
                        self._note(
                            "It exports the output of a command; add those variables to env."
                        )
                    elif equals or name in call.variables:
                        call.env[name] = value if equals else call.variables[name]
            case _ if all(map(_ASSIGNMENT.match, words)):
                for name, _, value in (word.partition("=") for word in words):
                    is_exported = call.exports_all or name in call.env
                    (call.env if is_exported else call.variables)[name] = value
            case _:
                return False
        return True

    def _source(self, path: str, call: Invocation, depth: int) -> Iterator[Invocation]:
        if path.endswith("bin/activate"):
            call.env["VIRTUAL_ENV"] = absolute(Path(path).parents[1], call.workdir or "/")
        elif (file := self._file(path, call)) is None:
            self._note("A file that its command reads with 'source' is missing; check env.")
        else:
            before = {*call.env.items(), *call.variables.items()}
            yield from self._script(self._sources.text(file), call, depth + 1)
            self._sources.private |= {*call.env.items(), *call.variables.items()} - before

    def _shell_script(self, path: str, call: Invocation) -> str:
        """Return the text of a program if it is a shell script, else nothing."""
        file = self._file(path, call) if "/" in path else None
        with suppress(Unreadable):
            text = "" if file is None else self._sources.text(file)
            return text if re.match(r"#!.*\b(ba|da|a|z)?sh\b", text) else ""
        return ""

    def _file(self, path: str, call: Invocation) -> Path | None:
        here = on_this_machine(self._service, absolute(path, call.workdir or "/"))
        with suppress(OSError):
            return Path(here) if here is not None and Path(here).is_file() else None
        return None


def _without_prefixes(command: Sequence[str], call: Invocation) -> list[str]:
    """Return a command from its program on, and apply the assignments before that."""
    words = list(command)
    while words and (_ASSIGNMENT.match(words[0]) or name_of(words[0]) in {"exec", "--"}):
        if assigned := _ASSIGNMENT.match(words.pop(0)):
            call.env[assigned[1]] = assigned[2]
    return words


def _wrapped_at(words: Sequence[str]) -> int:
    """Return where the command behind a wrapper begins, if it is Celery or a shell; else 0."""
    for index in range(1, len(words)):
        rest = words[index:]
        if words[index - 1] in {"-u", "--user", "-n", "--name", "--with", "--extra", "--group"}:
            continue  # a user or an environment is often named celery
        if rest[1:2] == ["celery"] and name_of(rest[0]) == "celery":
            continue  # as in 'gosu celery celery worker'
        if celery_words(rest) or (name_of(rest[0]) in _SHELLS and rest[1:]):
            return index
        if name_of(words[0]) == "env" and not re.match(rf"-|{VARIABLE}=", rest[0]):
            return index
        if name_of(words[0]) in _OF_ONE_WORD and " " in rest[0]:
            return index
    return 0
