"""Reads the arguments of a request as Flower does, and words its refusals.

An argument is in the query or in a form. Its last value counts, and unknown ones are ignored.
"""

from __future__ import annotations

import math
from urllib.parse import parse_qsl

import falcon

from cyme.api.operations import ApiRequest
from cyme.api.parameters import BODY_BYTES_MAX, read_body

_ON = frozenset({"y", "yes", "t", "true", "on", "1"})
_OFF = frozenset({"n", "no", "f", "false", "off", "0"})


def refusal(status: int, text: str) -> falcon.HTTPStatus:
    """Return an error to raise. Flower's errors are plain text."""
    return falcon.HTTPStatus(status, {"Content-Type": falcon.MEDIA_TEXT}, text)


class Arguments:
    """The arguments of one request. An empty one counts as missing."""

    def __init__(self, req: ApiRequest) -> None:
        pairs = parse_qsl(req.query_string)
        if (req.content_type or "").startswith(falcon.MEDIA_URLENCODED):
            pairs += parse_qsl(read_body(req, BODY_BYTES_MAX).decode(errors="replace"))
        self._values = {name: value.strip() for name, value in pairs if value.strip()}

    def text(self, name: str) -> str | None:
        return self._values.get(name)

    def required(self, name: str) -> str:
        if name not in self._values:
            raise refusal(400, f"Missing argument {name}")
        return self._values[name]

    def flag(self, name: str) -> bool:
        word = self._values.get(name, "0").lower()
        if word not in _ON | _OFF:
            raise self._invalid(name, "bool")
        return word in _ON

    def whole(self, name: str) -> int | None:
        try:
            return int(self._values[name]) if name in self._values else None
        except ValueError:
            raise self._invalid(name, "int") from None

    def number(self, name: str) -> float | None:
        if name not in self._values:
            return None
        try:
            number = float(self._values[name])
        except ValueError:
            number = math.nan
        if not math.isfinite(number):
            raise self._invalid(name, "float")
        return number

    def _invalid(self, name: str, kind: str) -> falcon.HTTPStatus:
        return refusal(400, f"Invalid argument '{self._values[name]}' of type '{kind}'")
