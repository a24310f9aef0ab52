"""Reads the arguments in a message. Nothing is unpickled, and a sender's ``argsrepr`` wins."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from kombu.utils.json import loads

from cyme.base.greenlets.late_import import late_import
from cyme.base.text.arguments import Unmasked, arguments_in
from cyme.worker_protocol.arguments import HEADER_CHARS_MAX, is_same_text

#: Decoding a larger body would block the event loop.
BODY_BYTES_MAX: Final = 1024 * 1024

_NOT_JSON: Final = "The message is not plain JSON, so these are the arguments as Celery cut them."
_TOO_LARGE: Final = "The message is over 1 MiB, so these are the arguments as Celery cut them."
_HIDDEN: Final = (
    "The message describes its arguments in other words, as with argsrepr or kwargsrepr. Cyme "
    "shows that description."
)


class Arguments(NamedTuple):
    texts: Unmasked
    why_not_whole: str = ""


def whole_arguments(headers: Mapping[str, Any], body: bytes) -> Arguments:
    described = arguments_in(headers, BODY_BYTES_MAX)
    if len(body) > BODY_BYTES_MAX:
        return Arguments(described, _TOO_LARGE)
    match _decoded(body):
        case [list(args), dict(kwargs), _] | {"args": list(args), "kwargs": dict(kwargs)}:
            by_position = _unless_hidden(tuple(args), headers.get("argsrepr"))
            by_name = _unless_hidden(kwargs, headers.get("kwargsrepr"))
            texts = Unmasked(by_position or described.args, by_name or described.kwargs)
            return Arguments(texts, "" if by_position and by_name else _HIDDEN)
    return Arguments(described, _NOT_JSON)


def _decoded(body: bytes) -> object:
    try:
        return loads(body)
    except (ValueError, TypeError, LookupError, ArithmeticError, RecursionError):
        return None  # kombu also builds the dates and decimals that a body names


def _unless_hidden(arguments: object, header: object) -> str:
    """Return the whole text of arguments; empty if their header describes something else."""
    usual = late_import("celery.utils.saferepr").saferepr(arguments, HEADER_CHARS_MAX)
    return repr(arguments) if is_same_text(header, usual) else ""
