"""Parameters on the command line: ``max_concurrency=4``, ``every=5m``, ``password=@FILE``.

Each word is ``NAME=VALUE``. An empty value resets the parameter. ``@FILE`` reads the value from a
file and ``@-`` from standard input, which keeps a secret out of the shell history and the process
list. A dot in the name sets one member of a map and keeps the others. The branch validates names
and values.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Mapping, Sequence
from typing import Any
from urllib.parse import quote

from cyme.base.text.repeated_options import overridden
from cyme.base.text.urls import MASK, with_password
from cyme.cli import messages
from cyme.cli.exits import BadUsage
from cyme.cli.files import env_variables, read_env_files, read_text
from cyme.client.fleet.notations import NOTATIONS
from cyme.client.replies.workers import InstanceInfo, WorkerInfo
from cyme.models.fields import Kind
from cyme.models.records import parameters_of_kind

_NAME = re.compile(r"[a-z][a-z0-9_-]*(\.[^=\s]+)?\Z")
_MAPS = parameters_of_kind(Kind.ENV, Kind.LABELS, Kind.LINKS, Kind.JSON_OBJECT)
#: Maps whose values may be any JSON value.
_JSON_MAPS = parameters_of_kind(Kind.JSON_OBJECT)
_BROKER_PARTS = ("port", "userid", "password", "virtual_host", "vhost")


def parameters_in(words: Sequence[str], before: Mapping[str, Any] | None = None) -> dict[str, Any]:
    """Return the parameters in words such as ``pool=threads``.

    ``before`` has the current parameters. A word that changes one member of a map needs them.
    """
    parameters: dict[str, Any] = {}
    for word in words:
        name, equals, text = word.partition("=")
        if not equals or not _NAME.match(name):
            raise BadUsage(f"{word!r} is not a parameter; write it as max_concurrency=4.")
        name, dot, member = name.partition(".")
        name = name.replace("-", "_")
        is_env_file = name == "env" and not dot and text.startswith("@")
        value = _variables_in(text[1:]) if is_env_file else _value(name, text)
        if dot:
            _set_member(parameters, name, member, value, before or {})
        elif name in parameters:
            raise BadUsage(f"{name} is given twice.")
        else:
            parameters[name] = value
    messages.warn(*overridden(word.partition("=")[::2] for word in words))
    return _with_whole_broker(parameters, before or {})


def parameters_with_files(
    words: Sequence[str],
    before: Mapping[str, Any],
    env_files: Sequence[str],
    warn: Callable[[str], None],
) -> dict[str, Any]:
    """Return the parameters in words, over the variables of ``.env`` files. Others stay."""
    if not any(env_files):
        return parameters_in(words, before)
    if any(word.startswith("env=") for word in words):
        warn("env= replaces all variables, so the env-file has no effect.")
    env = {**(WorkerInfo(before).env or {}), **read_env_files(filter(None, env_files), warn)}
    return {"env": env, **parameters_in(words, {**before, "env": env})}


def split_words(words: Sequence[str]) -> tuple[list[str], list[str]]:
    """Return the names, and the parameters that follow them."""
    names = [word for word in words if "=" not in word]
    return names, [word for word in words if "=" in word]


def json_object(text: str | None, what: str) -> dict[str, Any] | None:
    if not text:
        return None
    try:
        value = json.loads(text)
    except ValueError as exc:
        raise BadUsage(f"The {what} are not JSON: {exc}.") from exc
    if not isinstance(value, dict):
        raise BadUsage(f"The {what} must be a JSON object, as " + '{"durable": false}' + " is one.")
    return value


def _with_whole_broker(parameters: dict[str, Any], before: Mapping[str, Any]) -> dict[str, Any]:
    """Return the parameters, with a password that has no hostname applied to the broker's URL."""
    parts = [name for name in _BROKER_PARTS if parameters.get(name) is not None]
    if not parts or "hostname" in parameters:
        return parameters
    current_broker = WorkerInfo(before).broker
    url = parameters.get("broker", current_broker and current_broker.url)
    if not isinstance(url, str) or parts != ["password"]:
        raise BadUsage(
            f"{parts[0]} is a part of a broker; give its hostname, or a broker URL, too."
        )
    rest = {name: value for name, value in parameters.items() if name != "password"}
    password = str(parameters["password"])
    if "broker" in parameters:
        return {**rest, "broker": with_password(url, quote(password, safe=""))}
    # The branch keeps the masked parts of the URL, and inserts the new password.
    return {**rest, "broker": {"url": with_password(url, MASK), "password": password}}


def _set_member(
    parameters: dict[str, Any], name: str, member: str, value: Any, before: Mapping[str, Any]
) -> None:
    if name not in _MAPS:
        raise BadUsage(f"{name} has no members; only {', '.join(sorted(_MAPS))} have members.")
    current_members = before.get(f"own_{name}", before.get(name)) or {}
    if value is None and member in (before.get(name) or {}) and member not in current_members:
        # The instance has this variable from its app.
        unset = parameters.setdefault("unset_env", list(InstanceInfo(before).unset_env or ()))
        if not isinstance(unset, list):
            raise BadUsage(f"{name}.{member}= and unset_env both unset variables; give one.")
        unset.append(member)
        return
    members = parameters.setdefault(name, dict(current_members))
    if not isinstance(members, dict):
        raise BadUsage(f"{name} is given twice.")
    if value is None:
        members.pop(member, None)
    else:
        members[member] = json_or_text(value) if name in _JSON_MAPS else value


def json_or_text(text: str) -> Any:
    """Parse a text as JSON, or return it unchanged. NaN and Infinity are not JSON."""
    try:
        value = json.loads(text, parse_int=_whole_number)
        json.dumps(value, allow_nan=False)
    except ValueError:
        return text
    return value


def _whole_number(digits: str) -> int:
    try:
        return int(digits)
    except ValueError:
        raise BadUsage(f"A number has {len(digits)} digits, which Python does not read.") from None


def _value(name: str, text: str) -> Any:
    if not text:
        return None
    if name == "args" and not text.startswith(("[", "@")):
        # The branch would convert a list of words into strings, but 42 is meant as a number.
        raise BadUsage(f"args must be a JSON list, such as args='[{text}]'.")
    if name == "cron" or not text.startswith("@"):  # @daily is no file
        return _number(name, text) if name in NOTATIONS else text
    return read_text(text[1:]).rstrip("\r\n")


def _variables_in(path: str) -> str | dict[str, str]:
    """Return the variables of a ``.env`` file. The branch reads a JSON object itself."""
    text = read_text(path)
    return text if text.lstrip().startswith("{") else env_variables([(path, text)], messages.warn)


def _number(name: str, text: str) -> float:
    number = NOTATIONS[name].read(text)
    if number is None:
        raise BadUsage(f"{name} must be {NOTATIONS[name].form}.")
    return number
