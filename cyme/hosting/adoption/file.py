"""The adoptions of a branch, in a file of its directory, so that they continue after a restart."""

from __future__ import annotations

import logging
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import msgspec

from cyme.base.greenlets.threads import in_thread
from cyme.errors import Unavailable
from cyme.hosting.adoption.rules.steps import Adoption
from cyme.store.files import replace_file

logger = logging.getLogger(__name__)

#: The most adoptions that a branch remembers. The oldest are dropped first.
ADOPTIONS_MAX: Final = 200


class AdoptionFile:
    """Stores adoptions by instance; only in memory if there is no path. One writer at a time."""

    def __init__(self, path: Path | None = None) -> None:
        self._path = path
        self._adoptions: dict[str, Adoption] = {}

    def load(self) -> None:
        if self._path is None or not self._path.exists():
            return
        try:
            adoptions = msgspec.json.decode(self._path.read_bytes(), type=list[Adoption])
        except (OSError, msgspec.MsgspecError) as exc:
            logger.warning("%s cannot be read, so its adoptions end here: %s", self._path, exc)
        else:
            self._adoptions = {each.instance: each for each in adoptions}

    def all(self) -> Sequence[Adoption]:
        return list(self._adoptions.values())

    def put(self, adoption: Adoption) -> None:
        others = [each for each in self.all() if each.instance != adoption.instance]
        self._write([*others, adoption][-ADOPTIONS_MAX:])

    def remove(self, adoption: Adoption) -> None:
        self._write([each for each in self.all() if each.instance != adoption.instance])

    def _write(self, adoptions: Sequence[Adoption]) -> None:
        if (path := self._path) is not None:
            try:
                in_thread(lambda: replace_file(path, msgspec.json.encode(adoptions).decode()))
            except OSError as exc:
                raise Unavailable(f"{path} cannot be written: {exc.strerror}.") from exc
        self._adoptions = {each.instance: each for each in adoptions}
