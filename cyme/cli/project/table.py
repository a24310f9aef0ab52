"""Reads ``[tool.cyme]`` of a ``pyproject.toml``. No error repeats a value."""

from __future__ import annotations

import re
import tomllib
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, Final

from cyme.base.text.decoding import decoded
from cyme.base.text.durations import seconds_in
from cyme.base.text.masking import is_secret_name, masked_text
from cyme.base.text.words import did_you_mean
from cyme.cli.exits import BadUsage
from cyme.cli.files import read_bytes
from cyme.cli.project.interpreters import is_version
from cyme.cli.project.stated_workers import stated_workers

FILE: Final = "pyproject.toml"

_HEADER: Final = re.compile(rb"(?m)^[^#\n]*\btool\W+cyme\b")
_WORKERS: Final = re.compile(rb"(?m)^[^#\n]*\btool\W+cyme\W+workers\b")
_SECRET_OPTION: Final = re.compile(
    r"""
    (?<!\S) -- ( [\w-]+ [-_] )?  # any prefix, such as "db-"
    ( password | passwd | token | secret | (api | secret) [-_]? key )
    [= ]+ [^\s$-]                # a value, and no variable or further option
    """,
    re.VERBOSE | re.IGNORECASE,
)
_NO_SECRETS: Final = "Everyone with the code can read this file, so put that into an env-file."


def _text(value: object) -> str:
    if not isinstance(value, str):
        raise TypeError("one string")
    return value


def _texts(value: object) -> tuple[str, ...]:
    values: list[Any] = value if isinstance(value, list) else [value]
    if not all(isinstance(each, str) for each in values):
        raise TypeError("a string or a list of strings")
    return tuple(values)


def _flag(value: object) -> bool:
    if not isinstance(value, bool):
        raise TypeError("true or false, without quotes")
    return value


def _seconds(value: object) -> float:
    if (seconds := seconds_in(str(value))) is None:
        raise TypeError('a number of seconds, or a duration such as "5m"')
    return seconds


def _part(value: object) -> str:
    if not re.fullmatch("[1-9][0-9]*%?|all", str(value)):
        raise TypeError('a number, a share such as "25%", or "all"')
    return str(value)


def _python(value: object) -> str:
    if not isinstance(value, str) or not (is_version(value) or "/" in value):
        raise TypeError('a version in quotes, such as "3.12", or the path of an interpreter')
    return value


_KEYS: Final[Mapping[str, Callable[[object], object]]] = {
    **dict.fromkeys(("celery-app", "worker-command", "workdir", "requirements"), _text),
    **dict.fromkeys(("extras", "groups", "env-files", "include"), _texts),
    **dict.fromkeys(("build", "before", "gate", "workers-from"), _text),
    **dict.fromkeys(("watch", "start-timeout"), _seconds),
    **dict.fromkeys(("frozen", "strict", "take-over"), _flag),
    "at-a-time": _part,
    "python": _python,
    "workers": stated_workers,
}

#: ``cyme dev`` reads these. It reads the application's keys only beside ``workers``, because a
#: table without them describes a deployment alone.
_OF_DEV: Final = ("python", "workers")
_OF_APPLICATION: Final = ("celery-app", "worker-command", "workdir")


def has_table(file: Path) -> bool:
    """Return whether a file seems to have the table, even if it is not valid TOML."""
    return file.is_file() and bool(_HEADER.search(read_bytes(str(file)).replace(b"\0", b"")))


def read_table(file: Path, app: str) -> dict[str, tuple[Any, str]]:
    """Return the options of an app, each with the name of the table that sets it."""
    try:
        return _of_app(_whole_table(file), app)
    except BadUsage as exc:
        raise BadUsage(f"{exc.detail} --no-config deploys without the table.") from None


def read_for_dev(file: Path) -> dict[str, Any]:
    """Return the keys that describe the workers. A fault in any other key does not count."""
    try:
        table = _whole_table(file)
    except BadUsage:
        if _WORKERS.search(read_bytes(str(file))):
            raise
        return {}
    keys = (*_OF_DEV, *_OF_APPLICATION) if "workers" in table else _OF_DEV
    own = {key: value for key, value in table.items() if key.replace("_", "-") in keys}
    return {name: value for name, (value, _) in _options(own, "[tool.cyme]").items()}


def _whole_table(file: Path) -> dict[str, Any]:
    try:
        document = tomllib.loads(decoded(read_bytes(str(file)))) if file.is_file() else {}
    except (ValueError, RecursionError) as exc:
        if not has_table(file):  # the deploy may not need this file at all
            return {}
        raise _refusal(f"it cannot be read: {exc}.") from None
    tools = document.get("tool")
    return _table(tools.get("cyme", {}) if isinstance(tools, dict) else {}, "[tool.cyme]")


def _of_app(table: dict[str, Any], app: str) -> dict[str, tuple[Any, str]]:
    apps = _table(table.pop("apps", {}), "[tool.cyme.apps]")
    own = {name: _options(each, f"[tool.cyme.apps.{name}]") for name, each in apps.items()}
    return _options(table, "[tool.cyme]") | own.get(app, {})


def _table(value: object, title: str) -> dict[str, Any]:
    if not isinstance(value, dict):
        raise _refusal(f"{title} must be a table.")
    return value


def _options(table: object, title: str) -> dict[str, tuple[Any, str]]:
    options = {}
    for written, value in _table(table, title).items():
        key = _key(written, title)
        if (name := key.replace("-", "_")) in options:
            raise _refusal(f"{title} has {key} twice, in two spellings.")
        try:
            options[name] = _KEYS[key](value), title
        except TypeError as exc:
            raise _refusal(f"{written} in {title} must be {exc}{_end_of(exc)}") from None
        if masked_text(text := str(value), ()) != text or _SECRET_OPTION.search(text):
            raise _refusal(f"{written} in {title} contains a password. {_NO_SECRETS}")
    return options


def _key(written: str, title: str) -> str:
    """Return a key in its usual spelling. That of its flag or its parameter counts too."""
    spelled = written.replace("_", "-")
    if key := next((each for each in (spelled, f"{spelled}s") if each in _KEYS), None):
        return key
    if re.fullmatch("env(ironment)?|broker.*|result-backend", spelled) or is_secret_name(spelled):
        raise _refusal(f"{title} does not take {written}, which may be secret. {_NO_SECRETS}")
    hint = did_you_mean(spelled, _KEYS) or f" Its keys are {', '.join(sorted(_KEYS))}."
    raise _refusal(f"{title} does not take {written!r}.{hint}")


def _end_of(error: TypeError) -> str:
    return "" if str(error).endswith("?") else "."


def _refusal(text: str) -> BadUsage:
    return BadUsage(f"{FILE}: {text}")
