"""Parses a fleet file (TOML) into a ``Fleet``, or reports all its faults.

A string may refer to environment variables, which keeps secrets out of the file. Write ``{ env =
"NAME" }`` instead of the string, or ``$NAME`` or ``${NAME}`` within it. ``$$`` is ``$``.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from os import PathLike
from pathlib import Path
from typing import Any

from cyme.base.text.decoding import decoded
from cyme.client.fleet.model import (
    FOLLOWS_BEAT,
    SCALING,
    SCALING_DEFAULTS,
    SCALING_GROUPS,
    SCALING_PARAMETERS,
    SCALING_PAUSED,
    SECTIONS,
    WORKER_PARAMETERS,
    Fleet,
    FleetApp,
    FleetFault,
    InvalidFleet,
    Parameters,
    without_defaults,
)
from cyme.client.fleet.notations import NOTATIONS
from cyme.models.fields import Kind, choices_in
from cyme.models.pools import pool_name
from cyme.models.records import parameters_of_kind

FILE_BYTES_MAX = 16 * 1024 * 1024

_NAME = re.compile(r"[A-Za-z0-9_][A-Za-z0-9._-]{0,127}\Z")
_REFERENCE = re.compile(r"\$(?:(\$)|\{([A-Za-z_][A-Za-z0-9_]*)\}|([A-Za-z_][A-Za-z0-9_]*))")
_UNWRITABLE = re.compile("[\0\ud800-\udfff]")  # surrogates stand for bytes that are not UTF-8
_VARIABLE = re.compile(r"[A-Za-z_][A-Za-z0-9_]*\Z")

_CHOICES = parameters_of_kind(Kind.CHOICES)
_BROKER_FIELDS = ("hostname", "port", "userid", "password", "virtual_host")

#: The parameters that may contain any JSON value.
_JSON: Mapping[str, tuple[type, str]] = {
    "options": (dict, "a table, or a JSON object in quotes"),
    "kwargs": (dict, "a table, or a JSON object in quotes"),
    "args": (list, "a list, or a JSON list in quotes"),
}

_WANTED = {
    str: 'a text in quotes, or { env = "NAME" }',
    int: "a whole number",
    bool: "true or false",
    list: 'a list of names, as ["one", "two"]',
    dict: 'a table of texts, as { NAME = "value" }',
}


def read(path: str | PathLike[str], environ: Mapping[str, str]) -> Fleet:
    """Return the fleet in a file, which may refer to the variables in ``environ``."""
    return parse(text_of(path), file=str(path), environ=environ)


def text_of(path: str | PathLike[str]) -> str:
    """Return the text of a fleet file, or raise ``InvalidFleet``."""
    file = str(path)
    try:
        with Path(path).open("rb") as opened:
            content = opened.read(FILE_BYTES_MAX + 1)
        text = decoded(content)
    except OSError as exc:
        reason = (exc.strerror or str(exc)).lower()
        raise InvalidFleet([FleetFault(file, "", "", f"it cannot be read: {reason}")]) from exc
    except ValueError as exc:
        raise InvalidFleet([FleetFault(file, "", "", str(exc))]) from exc
    if len(content) > FILE_BYTES_MAX:
        raise InvalidFleet([FleetFault(file, "", "", "it is larger than 16 MiB")])
    return text


def parse(text: str, *, file: str = "fleet.toml", environ: Mapping[str, str]) -> Fleet:
    """Return the fleet in a text, which may refer to the variables in ``environ``."""
    import tomllib  # noqa: PLC0415 - only fleet files need it

    try:
        document = tomllib.loads(text.removeprefix("\ufeff"))
    except (tomllib.TOMLDecodeError, RecursionError) as exc:
        raise InvalidFleet([FleetFault(file, "", "", f"it is not TOML: {exc}")]) from exc
    reader = _Reader(file, environ)
    fleet = reader.fleet(document)
    if reader.faults:
        raise InvalidFleet(reader.faults, fleet)
    return fleet


class _Reader:
    """Reads a document and collects its faults."""

    def __init__(self, file: str, environ: Mapping[str, str]) -> None:
        self._file = file
        self._environ = environ
        self.faults: list[FleetFault] = []

    def fleet(self, document: Mapping[str, Any]) -> Fleet:
        for key in document:
            if key != "apps":
                self._fault("", key, f"is not a known key{_suggestion(key, ['apps'])}")
        tables = self._tables("", "apps", document.get("apps", {}))
        apps = {name: self._app(name, table) for name, table in tables.items()}
        self._check_unique(apps)
        return Fleet(apps, is_of_empty_file=not document)

    def _app(self, name: str, table: Mapping[str, Any]) -> FleetApp:
        where = f"apps.{_key(name)}"
        own = {key: value for key, value in table.items() if key not in SECTIONS}
        scaling = self._scaling(where, own.pop(SCALING)) if SCALING in own else {}
        if own.pop(FOLLOWS_BEAT, True) is not True:
            self._fault(where, FOLLOWS_BEAT, "must be true, or be left out")
        valid_keys = [*WORKER_PARAMETERS, *SECTIONS, SCALING, FOLLOWS_BEAT]
        parameters = self._parameters(where, own, WORKER_PARAMETERS, valid_keys)
        sections = {
            section: {
                each: self._parameters(f"{where}.{section}.{_key(each)}", entry, types)
                for each, entry in self._tables(where, section, table[section]).items()
            }
            for section, types in SECTIONS.items()
            if section in table
        }
        if "schedules" in sections:
            schedules = sections["schedules"].items()
            sections["schedules"] = {each: without_defaults(entry) for each, entry in schedules}
        fields: dict[str, Any] = {**scaling, **sections}
        return FleetApp(parameters, follows_beat=FOLLOWS_BEAT in table, **fields)

    def _scaling(self, app: str, table: Any) -> dict[str, Any]:
        """Return the fields of ``FleetApp`` that an app's table ``scaling`` has."""
        if not isinstance(table, dict):
            self._fault(app, SCALING, "must be a table")
            return {}
        where = f"{app}.{SCALING}"
        own = dict(table)
        is_paused = self._plain(where, SCALING_PAUSED, own.pop(SCALING_PAUSED, False), bool)
        tables = own.pop(SCALING_GROUPS, {})
        valid_keys = [*SCALING_PARAMETERS, SCALING_GROUPS, SCALING_PAUSED]
        bounds = self._bounds(where, own, valid_keys, SCALING_DEFAULTS["min"], needs_max=bool(own))
        groups = self._groups(where, tables, needs_max=not own)
        if (
            0
            < bounds.get("max", 0)
            < (least := sum(each.get("min", 0) for each in groups.values()))
        ):
            self._fault(where, "max", f"must not be under {least}, the sum of its groups' min")
        if is_paused and not (own or tables):
            self._fault(where, SCALING_PAUSED, "needs a policy to pause")
        return {"scaling": bounds, "group_scaling": groups, "is_scaling_paused": bool(is_paused)}

    def _groups(self, scaling: str, tables: Any, *, needs_max: bool) -> dict[str, Parameters]:
        where = f"{scaling}.{SCALING_GROUPS}"
        groups = dict[str, Parameters]()
        if not isinstance(tables, dict):
            self._fault(scaling, SCALING_GROUPS, f"must have tables, such as [{where}.mails]")
            return {}
        for name, table in tables.items():
            queues = sorted({each.strip() for each in name.split(",")})
            if not isinstance(table, dict) or _has_table(table):
                self._fault(where, name, "must be a table; put a name with dots in quotes")
            elif "" in queues:
                self._fault(where, name, "must be names of queues, separated by commas")
            elif ",".join(queues) in groups:
                self._fault(where, name, "has the same queues as another table")
            else:
                own = f"{where}.{_key(name)}"
                groups[",".join(queues)] = self._bounds(own, table, None, 0, needs_max=needs_max)
        return groups

    def _bounds(
        self,
        where: str,
        table: Mapping[str, Any],
        valid_keys: list[str] | None,
        usual_min: int,
        *,
        needs_max: bool,
    ) -> Parameters:
        bounds = self._parameters(where, table, SCALING_PARAMETERS, valid_keys)
        for key, value in bounds.items():
            if value < (least := 0 if key == "min" else 1):
                self._fault(where, key, f"must be at least {least}")
        if needs_max and "max" not in table:
            self._fault(where, "max", "is missing; it limits the number of workers")
        elif 0 < bounds.get("max", 0) < bounds.get("min", usual_min):
            self._fault(where, "min", "must not be over max")
        return bounds

    def _tables(self, table: str, key: str, value: Any) -> Mapping[str, Mapping[str, Any]]:
        """Return the tables in a table, by their names."""
        if not isinstance(value, dict):
            self._fault(table, key, "must be a table of tables")
            return {}
        where = f"{table}.{key}" if table else key
        tables = {}
        for name, each in value.items():
            if key == "limits" and isinstance(each, dict) and _has_table(each):
                self._fault(where, name, "has a table in it: put a task's name with dots in quotes")
            elif key != "limits" and not _NAME.match(name):  # the branch checks the name of a task
                self._fault(
                    where,
                    name,
                    "is not a valid name: it must have 1 to 128 letters, digits, '.', '_' and "
                    "'-', and begin with a letter, a digit or '_'",
                )
            elif not isinstance(each, dict):
                self._fault(where, name, "must be a table")
            else:
                tables[name] = each
        return tables

    def _parameters(
        self,
        table: str,
        given: Mapping[str, Any],
        types: Mapping[str, type],
        valid_keys: list[str] | None = None,
    ) -> Parameters:
        parameters = {}
        for key, value in given.items():
            if key not in types:
                hint = _suggestion(key, valid_keys or list(types))
                self._fault(table, key, f"is not a known key{hint}")
                continue
            read = self._value(table, key, value, types[key])
            # An empty text resets a parameter, as one that is left out does.
            if read is not None and not (isinstance(read, str) and not read.strip()):
                parameters[key] = read
        if not parameters.get("queues", True):
            del parameters["queues"]
        if parameters.get("branch") and parameters.get("pinned") is False:
            self._fault(
                table, "pinned", "must not be false together with branch, which pins the instance"
            )
        return parameters

    def _value(self, table: str, key: str, value: Any, expected_type: type) -> Any:
        """Return the value of a key, or None if it is invalid."""
        match value:
            case _ if key in _JSON:
                return self._json(table, key, value)
            case dict() if expected_type is dict:
                texts = {
                    name: self._value(table, f"{key}.{_key(name)}", each, str)
                    for name, each in value.items()
                }
                return {name: text for name, text in texts.items() if text is not None}
            case dict() if expected_type is str and _is_reference(value):
                return self._variable(table, key, value["env"])
            case dict() if key == "broker":
                return self._broker(table, value)
            case str() if key in _CHOICES:
                text = self._text(table, key, value)
                return text and choices_in(text)
        return self._plain(table, key, value, expected_type)

    def _plain(self, table: str, key: str, value: Any, expected_type: type) -> Any:
        notation = NOTATIONS.get(key)
        if expected_type in (int, float, bool) and isinstance(value, str):
            if (text := self._text(table, key, value)) is None:
                return None
            value = notation.read(text) if notation else _unquoted(text)
        kinds = (int, float) if expected_type is float else expected_type
        is_right = isinstance(value, kinds) and not (
            expected_type is not bool and isinstance(value, bool)
        )
        if is_right and expected_type is list:
            is_right = all(isinstance(each, str) for each in value)
        if not is_right:
            self._fault(
                table, key, f"must be {notation.form if notation else _WANTED[expected_type]}"
            )
            return None
        if isinstance(value, str):
            text = self._text(table, key, value)
            return pool_name(text) if text and key == "pool" else text
        if expected_type is list:
            return choices_in(value) if key in _CHOICES else list(dict.fromkeys(value))
        return float(value) if expected_type is float else value

    def _broker(self, table: str, value: Mapping[str, Any]) -> str | None:
        """Return the URL of a broker that is given by its parts, as the HTTP API makes it."""
        parts: dict[str, Any] = {}
        for name, each in value.items():
            where = f"broker.{_key(name)}"
            if name not in _BROKER_FIELDS:
                self._fault(table, where, f"is not known{_suggestion(name, _BROKER_FIELDS)}")
            else:
                parts[name] = self._value(table, where, each, int if name == "port" else str)
        if not (parts.get("hostname") or "").strip():
            self._fault(table, "broker.hostname", "is missing; or give the broker as a URL")
            return None
        from urllib.parse import quote  # noqa: PLC0415 - most brokers are given as URLs

        def quoted(name: str, default: str) -> str:
            return quote(parts.get(name) or default, safe="")

        host = parts["hostname"]
        host = f"[{host}]" if ":" in host else host
        login = f"{quoted('userid', 'guest')}:{quoted('password', 'guest')}"
        return f"amqp://{login}@{host}:{parts.get('port') or 5672}/{quoted('virtual_host', '/')}"

    def _json(self, table: str, key: str, value: Any) -> Any:
        """Return a nested value. A JSON string is accepted too, because TOML has no null."""
        kind, description = _JSON[key]
        is_whole = isinstance(value, str) and _REFERENCE.fullmatch(value)
        if is_whole and (value := self._text(table, key, value)) is None:
            return None
        if isinstance(value, str):
            try:
                value = json.loads(value)
            except (ValueError, RecursionError):
                value = None
        if not isinstance(value, kind):
            self._fault(table, key, f"must be {description}")
            return None
        # References inside a variable's value are not expanded.
        return value if is_whole else self._deeply(table, key, value)

    def _deeply(self, table: str, key: str, value: Any) -> Any:
        match value:
            case dict():
                return {
                    name: self._deeply(table, f"{key}.{_key(name)}", each)
                    for name, each in value.items()
                }
            case list():
                return [self._deeply(table, key, each) for each in value]
            case str():
                return self._text(table, key, value)
            case None | bool() | int():
                return value
            case float() if value - value == 0:
                return value
        self._fault(table, key, "must be a JSON value")
        return None

    def _text(self, table: str, key: str, value: str) -> str | None:
        """Return a text with its variables expanded; None if one is not set."""
        missing = [
            name
            for match in _REFERENCE.finditer(value)
            if (name := match[2] or match[3]) and name not in self._environ
        ]
        for name in dict.fromkeys(missing):
            self._fault(
                table,
                key,
                f"refers to the variable {name}, which is not set (write $$ for a plain $)",
                is_unset=True,
            )
        if missing:
            return None
        text = _REFERENCE.sub(
            lambda match: "$" if match[1] else self._environ[match[2] or match[3]], value
        )
        is_argument = key.partition(".")[0] in {"args", "kwargs"}  # JSON escapes a zero byte
        if _UNWRITABLE.search(text.replace("\0", "") if is_argument else text):
            self._fault(table, key, "contains a zero byte, or a variable that is not UTF-8 text")
            return None
        return text

    def _variable(self, table: str, key: str, name: str) -> str | None:
        if not _VARIABLE.match(name):
            self._fault(table, key, "must refer to a variable by its name")
            return None
        return self._text(table, key, f"${{{name}}}")

    def _check_unique(self, apps: Mapping[str, FleetApp]) -> None:
        seen: dict[str, str] = {}
        for app, fleet_app in apps.items():
            for name in fleet_app.instances:
                if seen.setdefault(name, app) != app:
                    self._fault(
                        f"apps.{_key(app)}.instances",
                        name,
                        f"is also the name of an instance of {seen[name]!r}; instance names are "
                        "unique in a cluster",
                    )

    def _fault(self, table: str, key: str, detail: str, *, is_unset: bool = False) -> None:
        self.faults.append(FleetFault(self._file, table, key, detail, is_unset=is_unset))


def _is_reference(value: Any) -> bool:
    return isinstance(value, dict) and value.keys() == {"env"} and isinstance(value["env"], str)


def _key(name: str) -> str:
    """Return a key as TOML writes it."""
    from cyme.client.fleet.toml import key_text  # noqa: PLC0415 - for errors and for export

    return key_text(name)


def _unquoted(text: str) -> object:
    """Return the number or the flag that a text spells, else the text."""
    word = text.strip().lower()
    if re.fullmatch(r"[0-9]{1,18}", word):
        return int(word)
    return {"true": True, "false": False}.get(word, text)


def _suggestion(name: str, valid_names: Any) -> str:
    from difflib import get_close_matches  # noqa: PLC0415 - for errors alone

    close = get_close_matches(name, valid_names, n=1)
    if close:
        return f"; did you mean {close[0]}?"
    return f"; there are {', '.join(sorted(valid_names))}"


def _has_table(table: Mapping[str, Any]) -> bool:
    return any(isinstance(each, dict) and not _is_reference(each) for each in table.values())
