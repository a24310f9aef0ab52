"""The options of ``cyme deploy --from``: the command line over the project's ``[tool.cyme]``."""

from __future__ import annotations

import shlex
from collections.abc import Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, field, fields
from pathlib import Path
from typing import Any, Final

from cyme.cli.exits import BadUsage
from cyme.cli.project.interpreters import is_version
from cyme.cli.project.table import FILE, read_table
from cyme.cli.project.workers import Workers
from cyme.client.packing import Project, packed
from cyme.client.workspaces import needs_workspace
from cyme.errors import InvalidRequest
from cyme.models.parameters import check_command

_OF_BUNDLE: Final = ("requirements", "extras", "groups", "build", "frozen")
_APPLICATION: Final = ("celery_app", "worker_command")
#: With this variable, an app chooses the version of its Python.
_VERSION: Final = "env.UV_PYTHON"
_PARAMETERS: Final = (*_APPLICATION, "workdir", "python", _VERSION)
_FLAGS: Final = {"env_files": "--env-file", "extras": "--extra", "groups": "--group"}


@dataclass(frozen=True, slots=True, kw_only=True)
class DeployOptions:
    """None means that an option is not given, and an empty value that it is cleared.

    Attributes:
        words: The parameters of the app, as ``NAME=VALUE``.
        rollout: The other options, as members of the request for a release.
        tables: For each option that is from ``pyproject.toml``, the name of its table.
        remembered: For each such table, a line with those options as a command line has them.
    """

    source: str
    words: Sequence[str] = field(default=(), repr=False)
    env_files: Sequence[str] = ()
    requirements: str | None = None
    upgrade: bool = False
    frozen: bool = False
    extras: Sequence[str] | None = None
    groups: Sequence[str] | None = None
    build: str | None = None
    include: Sequence[str] | None = None
    workers_from: str | None = None
    workers: Workers | None = None  # those that the table states
    take_over: bool = False
    allow_shared_queues: bool = False
    no_config: bool = False
    rollout: Mapping[str, Any] = field(default_factory=dict)
    tables: Mapping[str, str] = field(default_factory=dict)
    remembered: Sequence[str] = ()

    @property
    def before(self) -> str | None:
        return self.rollout.get("before")

    @property
    def choices(self) -> dict[str, Any]:
        """The members of the request for a bundle. An absent one keeps the app's choice."""
        given = {name: getattr(self, name) for name in _OF_BUNDLE}
        chosen = {name: each for name, each in given.items() if each not in (None, False)}
        return {"upgrade": self.upgrade, **chosen}

    @property
    def selects_packages(self) -> bool:
        return any(each is not None for each in (self.requirements, self.extras, self.groups))

    def origin(self, name: str) -> str:
        """Return where a given option or parameter is from."""
        is_flag = name in OF_SHIPPING or name in self.rollout
        return self.tables.get(name) or (flag_of(name) if is_flag else "the command line")

    def packed(
        self, app: Mapping[str, Any] | None = None, kept: Sequence[str] = ()
    ) -> AbstractContextManager[Project]:
        """Pack the project for an app with these parameters, and these patterns of ``include``."""
        return packed(
            self.source,
            [Path(each) for each in self.env_files],
            include=kept if self.include is None else self.include,
            may_be_gone=self.include is None,
            workspace=needs_workspace(self.source, app or {}, self.requirements),
        )


#: The options that are no members of the request for a release.
OF_SHIPPING: Final = frozenset(each.name for each in fields(DeployOptions))


def flag_of(name: str) -> str:
    return _FLAGS.get(name) or f"--{name.replace('_', '-')}"


def shell_word(text: str) -> str:
    """Quote a text for a shell, in a form that stays readable if it has single quotes."""
    return f'"{text}"' if "'" in text and set(text).isdisjoint('"$`\\!') else shlex.quote(text)


def deploy_options(
    app: str, source: str, words: Sequence[str], flags: Mapping[str, Any]
) -> DeployOptions:
    """Return the options of a deploy. ``flags`` has only those of the command line."""
    named = {*flags, *(word.partition("=")[0].replace("-", "_") for word in words)}
    if named.intersection(_APPLICATION):
        named.update(_APPLICATION)
    if "workers_from" in flags:
        named.add("workers")
    table = {} if flags.get("no_config") else _table_of(Path(source), app)
    table = _with_python_as_parameter(table)
    tables = {name: title for name, (_, title) in table.items() if name not in named}
    values = {name: table[name][0] for name in tables} | dict(flags)
    for name, value in values.items():
        if isinstance(value, tuple):
            parts = ",".join(value).split(",") if name in {"extras", "groups"} else value
            values[name] = tuple(filter(None, map(str.strip, parts)))
    if title := tables.get("env_files"):
        values["env_files"] = tuple(_env_file(source, each, title) for each in values["env_files"])
    for name in ("build", "before"):
        _check_command(name, values.get(name), tables.get(name))
    remembered = [
        f"From {title}: {_spelled({key: values[key] for key in tables if tables[key] == title})}"
        for title in dict.fromkeys(title for key, title in tables.items() if key != "workers")
    ]
    stored = [f"{name}={values.pop(name)}" for name in _PARAMETERS if name in values]
    own = {name: values.pop(name) for name in OF_SHIPPING.intersection(values)}
    rollout = {name: each for name, each in values.items() if each != "" and each is not False}
    return DeployOptions(
        source=source,
        words=(*stored, *words),
        rollout=rollout,
        tables=tables,
        remembered=remembered,
        **own,
    )


def _with_python_as_parameter(table: Mapping[str, tuple[Any, str]]) -> dict[str, tuple[Any, str]]:
    """A relative path leads to a developer's environment, which a deploy does not ship."""
    options = dict(table)
    python, title = options.pop("python", ("", ""))
    if is_version(python):
        options[_VERSION] = python, title
    elif python.startswith("/"):
        options["python"] = python, title
    return options


def _spelled(values: Mapping[str, Any]) -> str:
    words = []
    for name, value in values.items():
        if name in _PARAMETERS:
            words.append(f"{name}={value}")
        elif isinstance(value, Workers):
            continue  # no option stands for them, and the plan shows them
        elif isinstance(value, bool):
            if value:
                words.append(flag_of(name))
        else:
            for each in (value or [""]) if isinstance(value, tuple) else [value]:
                words += [flag_of(name), f"{each:g}" if isinstance(each, float) else each]
    return " ".join(map(shell_word, words)) or "no option"


def _table_of(source: Path, app: str) -> dict[str, tuple[Any, str]]:
    if source.is_dir():
        return read_table(source / FILE, app)
    with packed(source) as project:
        return read_table(project.root / FILE, app)


def _env_file(source: str, name: str, title: str) -> str:
    path = Path(source if Path(source).is_dir() else "", name)
    if not path.exists():
        raise BadUsage(
            f"{title} names the env-file {path}, which is missing. --env-file '' deploys with the "
            "variables that the app already has."
        )
    return str(path)


def _check_command(name: str, command: str | None, title: str | None) -> None:
    try:
        if command:
            check_command(name, command)
    except InvalidRequest as exc:
        if title is None:
            raise
        raise BadUsage(f"{FILE}: {name} in {title} {exc.faults[0].detail}.") from None
