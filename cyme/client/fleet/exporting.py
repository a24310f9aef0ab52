"""Exports a cluster as a fleet file. Applying that file to the cluster changes nothing.

The file contains no secrets. Passwords, and variables whose names suggest a secret, become
references to environment variables. Their values are returned beside the text.
"""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import quote

from cyme.base.text.masking import is_secret_name
from cyme.base.text.urls import MASK, has_one_password, masked, password_in, with_password
from cyme.client.client import Client
from cyme.client.errors import NotFound
from cyme.client.fleet.model import (
    FOLLOWS_BEAT,
    SCALING,
    SCALING_GROUPS,
    SCALING_PAUSED,
    SECTIONS,
    Fleet,
    Parameters,
)
from cyme.client.fleet.notations import NOTATIONS
from cyme.client.fleet.observing import observe
from cyme.client.fleet.toml import document

_SHIPPED = """\
# {app} runs shipped code, which this file leaves out. Applying the file keeps that code.
# On a new cluster, apply the file and then run: cyme deploy {app} --from .

"""
_URL_WORD = re.compile(r"[A-Za-z][A-Za-z0-9+.-]*://[^\s\"']+")


@dataclass(frozen=True, slots=True)
class Exported:
    """A fleet file, and the variables that it refers to with their secret values.

    A value is None if the branch does not reveal it.
    """

    text: str  # the file
    variables: Mapping[str, str | None] = field(repr=False)
    shipped: tuple[str, ...] = ()  # the apps whose code the file leaves out


class Secret(str):
    """A value that becomes a reference to a variable, whatever its name is."""

    __slots__ = ()


class Verbatim(str):
    """A value that is written as it is, because it has its references already."""

    __slots__ = ()


def export(client: Client, apps: Collection[str] | None = None) -> Exported:
    """Return a fleet file of what a cluster runs, or of some of its apps."""
    fleet = observe(client)
    for name in apps or ():
        if name not in fleet.apps:
            raise NotFound(f"There is no app named {name!r}.")
    if apps is not None:
        fleet = Fleet({name: fleet.apps[name] for name in sorted(set(apps))})
    return written(fleet)


def written(fleet: Fleet) -> Exported:
    """Return the file of a fleet."""
    writer = _Writer()
    tables: dict[tuple[str, ...], Mapping[str, Any]] = {}
    for name, app in sorted(fleet.apps.items()):
        following = {FOLLOWS_BEAT: True} if app.follows_beat else {}
        # A file that named the bundle would undo the next deploy.
        lasting = {key: value for key, value in app.parameters.items() if key != "bundle"}
        tables["apps", name] = {**following, **writer.parameters(lasting, name)}
        paused = {SCALING_PAUSED: True} if app.is_scaling_paused else {}
        if app.scaling or paused:
            tables["apps", name, SCALING] = {**writer.parameters(app.scaling or {}, name), **paused}
        for group, bounds in sorted(app.group_scaling.items()):
            tables["apps", name, SCALING, SCALING_GROUPS, group] = writer.parameters(bounds, name)
        for section in SECTIONS:
            for each, parameters in sorted((getattr(app, section) or {}).items()):
                tables["apps", name, section, each] = writer.parameters(parameters, name, each)
    shipped = tuple(
        name for name, app in sorted(fleet.apps.items()) if app.parameters.get("bundle")
    )
    notes = "".join(_SHIPPED.format(app=name) for name in shipped)
    return Exported(notes + document(tables or {("apps",): {}}), writer.variables, shipped)


class _Writer:
    """Replaces secrets with references to variables."""

    def __init__(self) -> None:
        self.variables: dict[str, str | None] = {}

    def parameters(self, parameters: Parameters, *path: str) -> Mapping[str, Any]:
        """Return parameters as they are written in the file."""
        return {key: self._value(key, value, path) for key, value in parameters.items()}

    def _value(self, key: str, value: Any, path: tuple[str, ...]) -> Any:
        if value == MASK:
            return f"${{{self._refer((*path, key), None)}}}"
        if key in NOTATIONS:
            return NOTATIONS[key].write(value)
        if key == "env":
            return {name: self._variable_of(name, value[name], path) for name in sorted(value)}
        if key in {"options", "args", "kwargs"}:
            escaped = _escaped(value) if key == "options" else self._arguments(key, value, path)
            # TOML has no null, so use JSON.
            return json.dumps(escaped) if _has_null(escaped) else escaped
        if isinstance(value, str):
            return self._text(value, (*path, key))
        return _escaped(value)

    def _arguments(self, name: str, value: Any, path: tuple[str, ...]) -> Any:
        """Return a task's arguments, with references in place of secrets."""
        match value:
            case str():
                return self._variable_of(name, value, path)
            case Mapping():
                return {key: self._arguments(key, each, path) for key, each in value.items()}
            case list():
                return [self._arguments(name, each, path) for each in value]
        return value

    def _variable_of(self, name: str, value: str, path: tuple[str, ...]) -> str:
        if isinstance(value, Verbatim):
            return value
        if value == MASK or is_secret_name(name) or isinstance(value, Secret):
            secret = None if value == MASK else value
            return f"${{{self._refer((*path, name), secret)}}}"
        return self._text(value, (*path, name))

    def _text(self, text: str, path: tuple[str, ...]) -> str:
        """Return a text with the passwords in its URLs as references."""
        if isinstance(text, Verbatim):
            return text
        parts = []
        end = 0
        for word in _URL_WORD.finditer(text):
            parts += [_escaped(text[end : word.start()]), self._url(word[0], path)]
            end = word.end()
        return "".join([*parts, _escaped(text[end:])])

    def _url(self, url: str, path: tuple[str, ...]) -> str:
        password = password_in(url)
        hidden = masked(url)
        if MASK not in hidden:
            return str(_escaped(url))
        if not password or MASK in hidden.partition("?")[2] or not has_one_password(url):
            # The secret is not a single password, so the whole URL becomes a variable.
            secret = None if url == hidden else url
            return f"${{{self._refer((*path, 'url'), secret)}}}"
        secret = None if password == MASK else quote(password, safe="")
        name = self._refer((*path, "password"), secret)
        return with_password(str(_escaped(hidden)), f"${{{name}}}")

    def _refer(self, path: tuple[str, ...], value: str | None) -> str:
        """Register a variable for a value, and return its unique name."""
        name = re.sub(r"[^A-Z0-9]+", "_", "_".join(path).upper()).strip("_")
        name = name if not name[:1].isdigit() else f"_{name}"
        unique = name
        number = 1
        while unique in self.variables and self.variables[unique] != value:
            number += 1
            unique = f"{name}_{number}"
        self.variables[unique] = value
        return unique


def _escaped(value: Any) -> Any:
    """Return a value with each ``$`` escaped."""
    match value:
        case str():
            return value.replace("$", "$$")
        case Mapping():
            return {name: _escaped(each) for name, each in value.items()}
        case list() | tuple():
            return [_escaped(each) for each in value]
    return value


def _has_null(value: Any) -> bool:
    match value:
        case None:
            return True
        case Mapping():
            return any(_has_null(each) for each in value.values())
        case list():
            return any(_has_null(each) for each in value)
    return False
