"""Parses a request's parameters from its query, its form and its JSON body.

A parameter may come in any of the three, and in several of them if the values agree. All faults are
collected, so that the caller learns of them in one response.
"""

from __future__ import annotations

import json
import math
import re
from collections.abc import Iterable, Mapping
from functools import cached_property
from typing import Any, Literal, NoReturn, get_args, get_origin
from urllib.parse import parse_qsl

import falcon
import msgspec
from msgspec import inspect as schema

from cyme.api.http.problems import Refusal
from cyme.api.inputs import ALIASES
from cyme.base.text.decoding import decoded
from cyme.errors import Fault, InvalidRequest, TooLarge
from cyme.models.pools import pool_name
from cyme.models.worker_options import raise_faults, suggestion

BODY_BYTES_MAX = 1024 * 1024

#: The limit for operations without a token, so that many such requests cannot fill the memory.
PUBLIC_BODY_BYTES_MAX = 4 * 1024
PARAMETERS_MAX = 200

#: Maximum nesting depth of a value, and the characters of an unknown name that an error quotes.
_DEPTH_MAX = 32
_NAME_CHARS_MAX = 64

#: One half of a surrogate pair, which JSON can escape and no encoding can write.
_SURROGATE = re.compile("[\ud800-\udfff]")

#: The arguments of a task are stored and sent as JSON, so they may have a zero byte.
_ARGUMENTS = frozenset({"args", "kwargs", "positions"})

#: The end of a timestamp whose ``+`` was not escaped in a query, and so became a space.
_PLUS_LOST = re.compile(r"(:\d\d(?:\.\d+)?) (\d\d:?\d\d)\Z", re.ASCII)

_FORM = "application/x-www-form-urlencoded"
_JSON = "application/json"


class Parameters:
    """The parameters of one kind of request: the fields of a type."""

    def __init__(self, of: type[msgspec.Struct]) -> None:
        self.type = of

    # Lazy, because reading a type's annotations is slow and most operations are never called.
    @cached_property
    def _fields(self) -> tuple[msgspec.structs.FieldInfo, ...]:
        return msgspec.structs.fields(self.type)

    @cached_property
    def rules(self) -> Mapping[str, Rule]:
        return {field.encode_name: Rule(field) for field in self._fields}

    @cached_property
    def _required(self) -> list[Rule]:
        return [self.rules[field.encode_name] for field in self._fields if field.required]

    @cached_property
    def _defaults(self) -> dict[str, Any]:
        return {
            field.encode_name: field.default
            for field in self._fields
            if field.default not in {None, msgspec.NODEFAULT}
        }

    def accept(self, given: Iterable[tuple[str, object]]) -> dict[str, Any]:
        """Validate parameters, and return them under their canonical names with converted values.

        Defaults are added, but an omitted parameter whose default is None is left out. The given
        values are texts from a query or a form, or else JSON values.
        """
        accepted: dict[str, Any] = {}
        faults: list[Fault] = []
        for name, value in given:
            rule = self.rules.get(ALIASES.get(name, name))
            try:
                if rule is None:
                    raise _Wrong(self._unknown(name))  # noqa: TRY301 - collected with the others
                converted = rule.convert(value)
                if accepted.setdefault(rule.name, converted) != converted:
                    raise _Wrong("is given twice with different values")  # noqa: TRY301 - as above
            except _Wrong as wrong:
                faults.append(Fault(name[:_NAME_CHARS_MAX], str(wrong)))
        given_names = accepted.keys() | {fault.parameter for fault in faults}
        faults += [
            Fault(rule.name, f"is missing; it must be {rule.wanted}")
            for rule in self._required
            if rule.name not in given_names
        ]
        raise_faults(faults)
        return self._defaults | accepted

    def _unknown(self, name: str) -> str:
        valid_names = [*self.rules, *(alias for alias in ALIASES if ALIASES[alias] in self.rules)]
        if hint := suggestion(name, valid_names):
            return f"is not known{hint}"
        if valid_names:
            return f"is not known; use one of {', '.join(sorted(valid_names))}"
        return "is not known; this request takes no parameters"


class _Wrong(Exception):
    """The reason why a parameter is refused, worded to follow its name."""


class Rule:
    """The allowed values of one parameter; ``wanted`` completes 'it must be ...'."""

    def __init__(self, field: msgspec.structs.FieldInfo) -> None:
        self.name = field.encode_name
        self.wanted = _description(field.type)
        # msgspec analyses the type of a struct's field once, and any other type at each call.
        self._box = msgspec.defstruct("Box", [("value", field.type)], array_like=True)
        info = schema.type_info(field.type)
        options = info.types if isinstance(info, schema.UnionType) else (info,)
        kinds = {type(_unwrapped(option)) for option in options}
        self._is_nullable = schema.NoneType in kinds
        self.is_list = bool(kinds & {schema.ListType, schema.VarTupleType})
        self.is_map = schema.DictType in kinds
        extras = (each.extra for each in options if isinstance(each, schema.Metadata))
        self._read = next((extra["read"] for extra in extras if extra), None)

    def convert(self, value: object) -> object:
        """Return the value converted to its type; None if it resets the parameter."""
        if value is None or value == "":
            if self._is_nullable:
                return None
            raise _Wrong(f"is empty; it must be {self.wanted}")
        if isinstance(value, str):
            value = self._from_text(value)
        try:
            box: Any = msgspec.convert((value,), self._box, strict=False)
        except (msgspec.ValidationError, ValueError):
            if isinstance(value, str) and _PLUS_LOST.search(value):
                return self.convert(_PLUS_LOST.sub(r"\1+\2", value))
            if isinstance(value, str) and value.strip() not in {"", value}:
                return self.convert(value.strip())  # such as a line ending from a Windows file
            raise _Wrong(f"must be {self.wanted}") from None
        _check_whole(box.value, takes_zero=self.name in _ARGUMENTS)
        return box.value

    def _from_text(self, text: str) -> object:
        if self._read is not None:
            if (value := self._read(text)) is None:
                raise _Wrong(f"must be {self.wanted}")
            return value
        if self.name == "pool":
            return pool_name(text)
        if self.is_list and not text.startswith("["):
            return [part.strip() for part in text.split(",") if part.strip()]
        if self.is_list or self.is_map:
            try:
                return parse_json(text)
            except InvalidRequest as exc:
                raise _Wrong(f"must be {self.wanted}; {exc.detail}") from None
        return text


def given_parameters(req: falcon.Request, bytes_max: int) -> list[tuple[str, object]]:
    """Return the names and values of a request's parameters, in the order they were sent."""
    given = _pairs("query", req.query_string) if req.query_string else []
    body = read_body(req, bytes_max)
    if body:
        given += _from_body(req, body)
    if len(given) > PARAMETERS_MAX:
        raise InvalidRequest(f"There are more than {PARAMETERS_MAX} parameters.")
    return given


def read_body(req: falcon.Request, bytes_max: int) -> bytes:
    """Return the whole body, or raise ``TooLarge``."""
    length = req.env.get("CONTENT_LENGTH")
    if length is None and "HTTP_TRANSFER_ENCODING" not in req.env:
        return b""
    body = b""
    size = bytes_max + 1 if length is None else int(length or 0)
    if length is None or size <= bytes_max:
        body = req.env["wsgi.input"].read(size)
        size = len(body)
    if size > bytes_max:
        raise TooLarge(f"The body has more than {bytes_max} bytes, which is the limit.")
    return body


def parse_json(text: str | bytes) -> object:
    """Parse JSON. Refuse an object that has one key with different values."""
    try:
        value: object = json.loads(
            text, object_pairs_hook=_object_without_doubles, parse_constant=_refuse_constant
        )
    except InvalidRequest:
        raise
    except UnicodeDecodeError:
        raise InvalidRequest("The JSON is not encoded in UTF-8.") from None
    except json.JSONDecodeError as exc:
        raise InvalidRequest(
            f"The JSON is not valid at line {exc.lineno}, column {exc.colno}: {exc.msg}."
        ) from None
    except (ValueError, RecursionError):
        raise InvalidRequest(
            "The JSON has a number that is too long, or is nested too deeply."
        ) from None
    return value


def _from_body(req: falcon.Request, body: bytes) -> Iterable[tuple[str, object]]:
    media = (req.content_type or "").partition(";")[0].strip().lower()
    is_json = media == _JSON or media.endswith("+json")
    if not is_json and media not in {"", _FORM}:
        raise Refusal(415, f"A body of type {media!r} is not supported; send {_FORM} or {_JSON}.")
    try:
        text = decoded(body)
    except ValueError:
        raise InvalidRequest("The body is not UTF-8 text.") from None
    looks_like_json = text.lstrip().startswith(("{", "["))
    if is_json or (not media and looks_like_json):
        value = parse_json(text)
        if not isinstance(value, dict):
            raise InvalidRequest("The JSON body must be an object of parameters.")
        return value.items()
    if looks_like_json:
        raise InvalidRequest(
            f"The body looks like JSON and is sent as a form; add 'Content-Type: {_JSON}'."
        )
    return _pairs("form", text.strip("\r\n"))


def _pairs(source: str, text: str) -> list[tuple[str, object]]:
    try:
        return list(
            parse_qsl(text, keep_blank_values=True, errors="strict", max_num_fields=PARAMETERS_MAX)
        )
    except UnicodeDecodeError:
        raise InvalidRequest(f"The {source} is not percent-encoded UTF-8.") from None
    except ValueError:
        raise InvalidRequest(f"The {source} has more than {PARAMETERS_MAX} parameters.") from None


def _object_without_doubles(pairs: list[tuple[str, object]]) -> dict[str, object]:
    members: dict[str, object] = {}
    for name, value in pairs:
        if members.setdefault(name, value) != value:
            raise InvalidRequest.of(name[:_NAME_CHARS_MAX], "is given twice with different values")
    return members


def _refuse_constant(constant: str) -> NoReturn:
    raise InvalidRequest(f"The JSON contains {constant}, which is not a JSON number.")


def _unwrapped(info: schema.Type) -> schema.Type:
    return _unwrapped(info.type) if isinstance(info, schema.Metadata) else info


def _description(of: Any) -> str:
    """Return the description in a type's annotation, at any depth."""
    for note in getattr(of, "__metadata__", ()):
        if isinstance(note, msgspec.Meta) and note.description:
            return str(note.description)
    if get_origin(of) is Literal:
        return f"one of {', '.join(get_args(of))}"
    return next(
        (
            description
            for part in getattr(of, "__args__", ())
            if (description := _description(part))
        ),
        "",
    )


def _check_whole(value: object, depth: int = 0, *, takes_zero: bool) -> None:
    """Check that the value can be stored, read by others and handed to a process."""
    if depth > _DEPTH_MAX:
        raise _Wrong(f"is nested deeper than {_DEPTH_MAX} levels")
    match value:
        case str() if _SURROGATE.search(value):
            raise _Wrong("contains an unpaired surrogate, which is no character")
        case str() if "\0" in value and not takes_zero:
            raise _Wrong("contains a zero byte")
        case float() if not math.isfinite(value):
            raise _Wrong("contains a number that is too large for a float")
        case Mapping():
            for item in (*value, *value.values()):
                _check_whole(item, depth + 1, takes_zero=takes_zero)
        case list() | tuple():
            for item in value:
                _check_whole(item, depth + 1, takes_zero=takes_zero)
        case msgspec.Struct():
            _check_whole(msgspec.structs.asdict(value), depth, takes_zero=takes_zero)
