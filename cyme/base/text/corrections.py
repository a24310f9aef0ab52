"""An operator's changes to the arguments of a failed task.

Laws:

* an argument that a correction does not name keeps its value;
* a mask keeps the value at its place, so nobody has to type a secret again. No mask is ever sent.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from hashlib import blake2b
from typing import Any, Final

from msgspec import Struct

from cyme.base.text.urls import MASK
from cyme.errors import InvalidRequest
from cyme.values import repr_without

#: A digest has so few bytes that it cannot give away a secret among the changes.
_DIGEST_BYTES: Final = 2

_ABSENT: Final = object()


class Correction(Struct, frozen=True, kw_only=True):
    """The correction of the task ``uuid``.

    Attributes:
        changes: JSON, which carries numbers of any size to another branch.
        queue: The queue to send it to; None for the one where it has failed.
    """

    uuid: str
    changes: str
    queue: str | None = None

    __repr__ = repr_without("changes")

    @classmethod
    def of(
        cls,
        uuid: str,
        *,
        args: Sequence[Any] | None = None,
        positions: Mapping[str, Any] | None = None,
        kwargs: Mapping[str, Any] | None = None,
        drop: Sequence[str] | None = None,
        queue: str | None = None,
    ) -> Correction:
        """``args`` replace all positional arguments, and ``positions`` single ones, from 1 on."""
        changes = [args, positions or {}, kwargs or {}, drop or []]
        return cls(uuid=uuid, changes=json.dumps(changes), queue=queue)

    @property
    def digest(self) -> str:
        """The same for a request that is repeated."""
        request = json.dumps([self.uuid, self.queue, self.changes])
        return blake2b(request.encode(), digest_size=_DIGEST_BYTES).hexdigest()

    @property
    def has_all_positional(self) -> bool:
        return json.loads(self.changes)[0] is not None

    def positional(self, original: Sequence[Any]) -> list[Any]:
        """Return the corrected positional arguments, or raise ``InvalidRequest``."""
        given, positions, _, _ = json.loads(self.changes)
        args = list(original) if given is None else _merged(given, list(original), "args")
        indexes = {str(at + 1): at for at in range(len(args))}
        for position, value in positions.items():
            if position not in indexes:
                why = f"has no argument {position}; the task's last one is {len(args)}"
                raise InvalidRequest.of("positions", why)
            at = indexes[position]
            args[at] = _merged(value, args[at], "positions")
        return args

    def keywords(self, original: Mapping[str, Any]) -> dict[str, Any]:
        """Return the corrected keyword arguments, or raise ``InvalidRequest``."""
        _, _, given, dropped = json.loads(self.changes)
        for name in dropped:
            if name not in original:
                raise InvalidRequest.of("drop", f"the task has no keyword argument {name!r}")
        kept = {name: value for name, value in original.items() if name not in dropped}
        return {**kept, **_merged(given, kept, "kwargs")}


def _merged(given: Any, original: Any, parameter: str) -> Any:
    """Return a given value with the original ones in the places of its masks."""
    if given == MASK and original is not _ABSENT:
        return original
    if isinstance(given, str) and MASK in given:
        raise InvalidRequest.of(parameter, f"has a {MASK} that stands for no whole value")
    if isinstance(given, dict):
        old = original if isinstance(original, dict) else {}
        return {key: _merged(it, old.get(key, _ABSENT), parameter) for key, it in given.items()}
    if isinstance(given, list):
        # In a list of another length, nothing shows which value a mask stands for.
        is_aligned = isinstance(original, list) and len(original) == len(given)
        olds = original if is_aligned else [_ABSENT] * len(given)
        return [_merged(it, old, parameter) for it, old in zip(given, olds, strict=True)]
    return given
