"""Reads the arguments in the kept message of a failed task. Nothing is unpickled.

A sender hides arguments with ``argsrepr`` and ``kwargsrepr``. A message does not record whether it
has done so. So the body is shown only if Celery would have written the same header for it.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from kombu.utils.json import loads

from cyme.greenlets.late_import import late_import
from cyme.models.task_events import ARGUMENTS_CHARS_MAX

#: Celery's default of ``argsrepr_maxsize`` and ``kwargsrepr_maxsize``.
HEADER_CHARS_MAX: Final = 1024

#: Decoding a larger body would block the event loop.
BODY_BYTES_MAX: Final = 1024 * 1024

#: JSON turns tuples into lists and keys into strings, and versions of Celery cut differently.
_SIGNS: Final = re.compile(r"""[][(){},.'" ]""")

_NOT_JSON: Final = "The message is not plain JSON, so these are the arguments as Celery cut them."
_TOO_LARGE: Final = "The message is over 1 MiB, so these are the arguments as Celery cut them."
_HIDDEN: Final = (
    "The message describes its arguments in other words, as with argsrepr or kwargsrepr. Cyme "
    "shows that description."
)


class Arguments(NamedTuple):
    args: str
    kwargs: str
    why_not_whole: str = ""


def short_arguments(headers: Mapping[str, Any], chars_max: int = ARGUMENTS_CHARS_MAX) -> Arguments:
    args, kwargs = (str(headers.get(name) or "")[:chars_max] for name in ("argsrepr", "kwargsrepr"))
    return Arguments(args, kwargs)


def whole_arguments(headers: Mapping[str, Any], body: bytes) -> Arguments:
    described = short_arguments(headers, BODY_BYTES_MAX)
    if len(body) > BODY_BYTES_MAX:
        return described._replace(why_not_whole=_TOO_LARGE)
    match _decoded(body):
        case [list(args), dict(kwargs), _] | {"args": list(args), "kwargs": dict(kwargs)}:
            by_position = _unless_hidden(tuple(args), headers.get("argsrepr"))
            by_name = _unless_hidden(kwargs, headers.get("kwargsrepr"))
            why = "" if by_position and by_name else _HIDDEN
            return Arguments(by_position or described.args, by_name or described.kwargs, why)
    return described._replace(why_not_whole=_NOT_JSON)


def _decoded(body: bytes) -> object:
    try:
        return loads(body)
    except (ValueError, TypeError, LookupError, ArithmeticError, RecursionError):
        return None  # kombu also builds the dates and decimals that a body names


def _unless_hidden(arguments: object, header: object) -> str:
    """Return the whole text of arguments; empty if their header describes something else."""
    usual = late_import("celery.utils.saferepr").saferepr(arguments, HEADER_CHARS_MAX)
    is_usual = header is None or _SIGNS.sub("", str(header)) == _SIGNS.sub("", usual)
    return repr(arguments) if is_usual else ""
