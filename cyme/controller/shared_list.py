"""A short list that belongs to the whole cluster, and that each branch keeps in a private file.

Laws:

* a change is in the file before it takes effect, unless its caller says that it cannot wait;
* a branch exchanges its list with every branch that it meets, and again after each change;
* the merge does not depend on order or repetition, so all branches arrive at the same list.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final, Generic, TypeVar

import msgspec
from gevent.lock import RLock

from cyme.base.greenlets.gather import Results
from cyme.base.greenlets.threads import in_thread
from cyme.errors import CymeError, Unavailable
from cyme.models.records import BranchId
from cyme.peers.peers import Peers
from cyme.store.files import replace_file

logger = logging.getLogger(__name__)

#: Timeout for the other branches to merge a list, in seconds.
SHARE_TIMEOUT_S: Final = 2.0

T = TypeVar("T")


class SharedList(Generic[T]):
    """Keeps the items, and exchanges them with other branches.

    Attributes:
        what: The name of the items in messages.
        path: The file; None keeps the items in memory.
        exchange: Has branches merge the items, and returns the lists that result.
        changed: Called after the items were read or changed.
    """

    def __init__(
        self,
        *,
        what: str,
        path: Path | None,
        items_type: type[tuple[T, ...]],
        merged: Callable[[Iterable[T], Iterable[T]], tuple[T, ...]],
        peers: Peers,
        exchange: Callable[[list[BranchId], tuple[T, ...]], Results[BranchId, tuple[T, ...]]],
        changed: Callable[[], None] = lambda: None,
    ) -> None:
        self.what = what
        self.path = path
        self.items_type = items_type
        self.merged = merged
        self.peers = peers
        self.exchange = exchange
        self.changed = changed
        self.items: tuple[T, ...] = ()
        #: Take it to check the items and change them in one step.
        self.writing = RLock()
        #: Whether the file could not be read, and no list has replaced it since.
        self.is_unreadable = False
        self._is_loaded = self._is_unwritten = False
        self._sent: dict[tuple[BranchId, int], tuple[T, ...] | None] = {}

    def load(self) -> None:
        """Read the file, unless that is done."""
        if self._is_loaded:  # a reader must not wait for a write to a slow disk
            return
        with self.writing:
            if not self._is_loaded:
                self.items = in_thread(self._read)
                self._is_loaded = True
                self.changed()

    def merge(self, items: Iterable[T], *, must_write: bool = True) -> tuple[T, ...]:
        """Merge changes into the items, and return all of them.

        Without ``must_write`` they take effect even if the file cannot be written now, and they
        replace an unreadable file even if they are empty.
        """
        with self.writing:
            self.load()  # another branch may call before the start
            after = self.merged(self.items, items)
            if after != self.items or self._is_unwritten or (self.is_unreadable and not must_write):
                try:
                    in_thread(lambda: self._write(after))
                    self._is_unwritten = False
                except Unavailable:
                    if must_write:
                        raise
                    self._is_unwritten = True
                self.items = after
                self.is_unreadable = False
                self.changed()
            return self.items

    def share(self, *, again: bool = False) -> None:
        """Exchange the items with the branches that lack them.

        ``again`` includes the branches that have them.
        """
        if self._is_unwritten:
            self.merge((), must_write=False)
        ours = self.items
        others = (it for it in self.peers.infos() if it.id != self.peers.here)
        lives = {each.id: (each.id, each.boot) for each in others if not each.is_absent}
        self._sent = {life: self._sent.get(life) for life in lives.values()}
        lacking = [branch for (branch, _), sent in self._sent.items() if again or sent != ours]
        answers = self.exchange(lacking, ours)
        for branch, theirs in answers.items():
            with suppress(CymeError):  # the file cannot be written; the next round tries again
                now_ours = self.merge(theirs)
                # The same object compares at once in all later rounds.
                self._sent[lives[branch]] = now_ours if now_ours == theirs else theirs

    def confirmed(self) -> set[BranchId]:
        """Return the branches that had the current items at the latest exchange."""
        return {branch for (branch, _), sent in self._sent.items() if sent == self.items}

    def _read(self) -> tuple[T, ...]:
        if self.path is None:
            return ()
        try:
            return msgspec.json.decode(self.path.read_bytes(), type=self.items_type)
        except FileNotFoundError:
            return ()
        except (OSError, UnicodeError, msgspec.DecodeError) as exc:
            self.is_unreadable = True
            logger.warning(
                "%s cannot be read, so its %s are missing: %s", self.path, self.what, exc
            )
            return ()

    def _write(self, items: tuple[T, ...]) -> None:
        try:
            if self.path is not None:
                replace_file(self.path, msgspec.json.encode(items).decode())
        except OSError as exc:
            raise Unavailable(f"{self.path} cannot be written: {exc.strerror}.") from exc
