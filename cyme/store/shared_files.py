"""Lets workers with ``--uid`` read some private files (``cyme.worker_protocol.user_files``).

Such a worker has a descriptor of the directory ``shared`` beside a file, which has a hard link to
that file. The private directory above keeps all other processes out. Without such a worker, there
is no ``shared`` and the file stays private.
"""

from __future__ import annotations

import secrets
from pathlib import Path

from cyme.store.files import replace_file
from cyme.worker_protocol.other_user import SHARED_DIR


def share(path: Path) -> None:
    """Share a file from now on. It need not exist yet."""
    for directory in (path.parent, path.parent / SHARED_DIR):
        directory.mkdir(mode=0o700, exist_ok=True)
    directory.chmod(0o711)
    _link(path)


def replace_shared_file(path: Path, text: str) -> None:
    """Replace a file as ``replace_file`` does, also for the workers that it is shared with."""
    replace_file(path, text)
    if (path.parent / SHARED_DIR).is_dir():
        _link(path)


def _link(path: Path) -> None:
    link = path.parent / SHARED_DIR / path.name
    # Another thread may replace the file or the link meanwhile.
    while path.exists() and not (link.exists() and link.samefile(path)):
        fresh = link.with_name(f".{secrets.token_hex(8)}")
        try:
            fresh.hardlink_to(path)
            fresh.chmod(0o644)
            fresh.replace(link)
        finally:
            fresh.unlink(missing_ok=True)
