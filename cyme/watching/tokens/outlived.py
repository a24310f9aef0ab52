"""Keeps the branches that this one has outlived. Without the file, a branch waits for all."""

from __future__ import annotations

import logging
from contextlib import suppress
from pathlib import Path

import msgspec

from cyme.base.greenlets.threads import in_thread
from cyme.models.records import BranchId
from cyme.store.files import replace_file

logger = logging.getLogger(__name__)


class OutlivedFile:
    """The file, or nothing if ``path`` is None.

    Attributes:
        stored: What the file contains.
    """

    def __init__(self, path: Path | None) -> None:
        self._path = path
        self.stored = frozenset[BranchId]()

    def read(self) -> frozenset[BranchId]:
        if self._path is not None:
            with suppress(OSError, UnicodeError, msgspec.DecodeError):
                self.stored = msgspec.json.decode(self._path.read_bytes(), type=frozenset[BranchId])
        return self.stored

    def keep(self, outlived: frozenset[BranchId]) -> None:
        path = self._path
        if path is not None and outlived != self.stored:
            in_thread(lambda: self._write(path, outlived))

    def _write(self, path: Path, outlived: frozenset[BranchId]) -> None:
        try:
            replace_file(path, msgspec.json.encode(sorted(outlived)).decode())
            self.stored = outlived
        except OSError as exc:
            logger.debug("%s cannot be written: %s", path, exc)
            if self.stored - outlived:  # a branch has returned; a full disk still allows this
                with suppress(OSError):
                    path.unlink()
                    self.stored = frozenset()
