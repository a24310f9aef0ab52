"""Declares the fields of records that users set, their *parameters*.

A parameter is declared once, as metadata of its field. The checks, the API and its OpenAPI
document, the database's columns, fleet files, the command's units and the page's forms are derived
from that declaration.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, fields, replace
from enum import StrEnum
from functools import cache
from typing import Any

from cyme.base.text.sizes import SIZE_BYTES_MAX
from cyme.models.access import Role

TEXT_CHARS_MAX = 8192
URL_CHARS_MAX = 2048
PATH_CHARS_MAX = 1024
DURATION_S_MAX = 366 * 86_400


class Kind(StrEnum):
    """The kind of a parameter's value."""

    TEXT = "text"
    CHOICE = "choice"
    CHOICES = "choices"  # any number of its choices, sorted
    FLAG = "flag"
    NUMBER = "number"  # an integer
    DURATION = "duration"  # in seconds; the command, fleet files and the page also read ``5m``
    SIZE = "size"  # in bytes; every interface also reads ``1.5G``
    PATH = "path"
    URL = "url"
    BROKER = "broker"
    NAME = "name"
    NAMES = "names"
    ENV = "env"
    LABELS = "labels"
    LINKS = "links"  # templates of URLs, by name
    JSON_LIST = "json-list"
    JSON_OBJECT = "json-object"


#: The type of a value in replies, fleet files and the database, where that is a flag or a number.
SCALAR_TYPES: Mapping[Kind, type] = {
    Kind.FLAG: bool,
    Kind.NUMBER: int,
    Kind.DURATION: float,
    Kind.SIZE: int,
}


class Effect(StrEnum):
    """The effect that a change of a parameter has on a running worker."""

    LIVE = "live"  # the worker keeps running
    RESTART = "restart"
    POOL = "pool"  # a restart, unless the pool can grow and shrink
    START_STOP = "start-stop"
    PLACEMENT = "place"  # the instance may have to run on another branch


#: The greatest value, or the most characters, of a parameter that sets no limit of its own.
_MOST: Mapping[Kind, int] = {
    Kind.TEXT: TEXT_CHARS_MAX,
    Kind.URL: URL_CHARS_MAX,
    Kind.BROKER: URL_CHARS_MAX,
    Kind.PATH: PATH_CHARS_MAX,
    Kind.DURATION: DURATION_S_MAX,
    Kind.SIZE: SIZE_BYTES_MAX,
}


@dataclass(frozen=True, slots=True)
class Parameter:
    """The declaration of a parameter."""

    kind: Kind
    label: str
    help: str = ""
    name: str = ""  # its name in requests and files, if that is not the name of its field
    least: int = 0
    most: int | None = None  # the maximum value, or the maximum length of a text
    choices: tuple[str, ...] = ()
    form: str = ""  # completes "it must be ..." where the kind is too general
    usual: str = ""  # describes the value that applies while the parameter is not set
    group: str = ""  # its section in the page's form; the form omits a parameter without one
    effect: Effect = Effect.LIVE
    #: The lowest role that may change it. Some values need more, see ``parameters.roles``.
    role: Role = Role.OPERATOR
    is_secret: bool = False  # whether it may contain a secret

    @property
    def limit(self) -> int | None:
        """The greatest value, or the most characters; None if there is no limit."""
        return self.most if self.most is not None else _MOST.get(self.kind)


def choices_in(given: str | Iterable[str]) -> list[str]:
    """Return the words of a list, sorted. A text may be ``a,b``, ``a b``, or JSON or YAML."""
    text = given if isinstance(given, str) else ",".join(given)
    return sorted(set(re.findall(r"""[^\s,\[\]"']+""", text.lower().replace("_", "-"))) - {"-"})


def declared(default: Any, *parameters: Parameter) -> Any:
    """Return a field of a dataclass that stores the value of one parameter, or of several."""
    is_secret = any(each.is_secret for each in parameters)
    return field(default=default, repr=not is_secret, metadata={Parameter: parameters})


@cache
def parameters_of(record: type) -> Mapping[str, Parameter]:
    """Return the parameters of a class of records by name, in the order of its fields."""
    named = (
        replace(parameter, name=parameter.name or each.name)
        for each in fields(record)
        for parameter in each.metadata.get(Parameter, ())
    )
    return {parameter.name: parameter for parameter in named}
