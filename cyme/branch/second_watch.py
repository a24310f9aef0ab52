"""Lets a watch serve while another watch has its directory, as in a rolling update on a volume.

The second watch works in a temporary directory inside that one, like a watch with an empty disk.
When the first has ended, it stops its parts, and starts them again on the directory.

Laws:

* only one process writes the files of a directory;
* the second watch has copies of the first one's tokens, alert targets and mutes. When the tokens
  change, it starts again with new copies, so that a revocation reaches it;
* a token that the second watch revokes or makes stays so when it has started again;
* its API refuses the changes that would end with its directory (``api.scopes.table``).
"""

from __future__ import annotations

import os
import shutil
from contextlib import suppress
from pathlib import Path
from typing import Final

from cyme.branch import directory as names
from cyme.branch.offline_tokens import DirectoryTokens
from cyme.branch.registry import ADMIN_TOKEN_FILE
from cyme.branch.settings import Loaded, Settings
from cyme.errors import DirectoryLocked, DirectoryUnusable
from cyme.store.files import lock_file, replace_file
from cyme.values import replace
from cyme.watching.tokens.rules import TokenName

#: The second watch checks the directory this often, in seconds.
DIRECTORY_CHECK_PERIOD_S: Final = 1.0
#: So many watches can wait for one directory.
WAITING_WATCHES_MAX: Final = 8

_TOKENS: Final = (ADMIN_TOKEN_FILE, names.TOKENS_FILE, names.CLUSTER_TOKENS_FILE)
_COPIED: Final = (*_TOKENS, names.ALERT_TARGETS_FILE, names.MUTES_FILE)


def may_wait(settings: Settings) -> bool:
    """Return whether a branch may serve beside the one that has locked its directory."""
    is_member = settings.cluster_secret is not None or bool(settings.join)
    if not settings.watch or settings.database or is_member:
        return False
    path = settings.instance_dir
    return not ((path / names.NO_WATCH_FILE).exists() or any(path.glob(f"{names.WORKERS_DIR}/*")))


class SecondWatch:
    """The temporary directory of a watch that waits for ``directory``.

    Attributes:
        token_changes: The names whose tokens it has changed, once it is closed.
    """

    def __init__(self, directory: Path) -> None:
        self.directory = directory.absolute()
        self.token_changes: set[TokenName] = set()
        self._copied_names: set[TokenName] = set()
        self._own: Path | None = None
        self._lock: int | None = None
        self._tokens: dict[str, str] = {}

    def open(self, loaded: Loaded) -> Loaded:
        """Prepare the temporary directory, and return the settings of a watch on it."""
        try:
            own = self._take_place()
            shutil.rmtree(own, ignore_errors=True)  # a watch that was killed has left it
            own.mkdir(mode=0o700)
            copies = self._read(_COPIED)
            for name, text in copies.items():
                replace_file(own / name, text)
        except OSError as exc:
            self.close()
            raise DirectoryUnusable(
                f"Another watch runs on {self.directory}, and this one cannot work beside it: "
                f"{exc.strerror}."
            ) from exc
        self._tokens = {name: text for name, text in copies.items() if name in _TOKENS}
        self._copied_names = _token_names(own)
        # With the same state directory it would join the first one, and stay in its list of
        # branches.
        settings = replace(
            loaded.settings, instance_dir=own, state_dir=own / "state", branch_id=None
        )
        return replace(loaded, settings=settings, is_second_watch=True)

    def close(self) -> None:
        if self._own is not None:
            self.token_changes = _token_names(self._own) - self._copied_names
            shutil.rmtree(self._own, ignore_errors=True)
            self._own = None
        if self._lock is not None:
            os.close(self._lock)
            self._lock = None

    def is_outdated(self) -> bool:
        """Return whether the directory is free, or has other tokens than the copies."""
        with suppress(OSError):  # it is locked, or the next check tries again
            if self._read(_TOKENS) == self._tokens:
                os.close(lock_file(self.directory / names.LOCK_FILE))
            return True
        return False

    def _take_place(self) -> Path:
        parent = self.directory / names.WAITING_WATCHES_DIR
        parent.mkdir(mode=0o700, exist_ok=True)
        for number in range(WAITING_WATCHES_MAX):
            with suppress(BlockingIOError):
                self._lock = lock_file(parent / f"{number}.lock")
                self._own = parent / str(number)
                return self._own
        raise DirectoryLocked(
            f"{WAITING_WATCHES_MAX} watches wait for the directory {self.directory} already. Stop "
            "one, or choose another directory with --instance-dir."
        )

    def _read(self, files: tuple[str, ...]) -> dict[str, str]:
        texts = {}
        for name in files:
            with suppress(FileNotFoundError):
                texts[name] = (self.directory / name).read_text(errors="replace")
        return texts


def _token_names(directory: Path) -> set[TokenName]:
    try:
        return DirectoryTokens(directory).names()
    except DirectoryUnusable:  # a branch changes no token while it cannot read them
        return set()
