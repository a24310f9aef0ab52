"""Packs each file as a checkout on Linux would have it.

A checkout on Windows has no executable bits, has CRLF in its text files, and has a plain file in
place of each link. Git's index has the originals. WSL sees such a checkout under ``/mnt/c``.
"""

from __future__ import annotations

import io
import stat
import tarfile
from collections.abc import Callable, Mapping
from pathlib import Path

from cyme.base.runtime import windows

_FIRST_LINE_BYTES_MAX = 256


class UnixFiles:
    """The modes and line ends that a disk has lost."""

    def __init__(self) -> None:
        self._modes: dict[Path, int] = {}
        self._with_added_crlf: set[Path] = set()

    def note_modes(self, modes: Mapping[Path, int]) -> None:
        self._modes.update(modes)

    def note_checkout(self, checkout: Path, git: Callable[..., str]) -> None:
        def is_set(name: str, value: str) -> bool:
            return git(checkout, "config", f"core.{name}").strip().lower() == value

        if not (windows.IS_WINDOWS or is_set("fileMode", "false") or is_set("autocrlf", "true")):
            return
        for entry in git(checkout, "ls-files", "-z", "--stage", "--eol").split("\0")[:-1]:
            staged, ends, name = entry.split("\t", 2)
            self._modes[checkout / name] = int(staged.split()[0], 8)
            in_index, on_disk, *_ = ends.split()
            if in_index == "i/lf" and on_disk in {"w/crlf", "w/mixed"} and "eol=crlf" not in ends:
                self._with_added_crlf.add(checkout / name)

    def add_to(self, tar: tarfile.TarFile, path: Path, name: str) -> None:
        member = tarfile.TarInfo(name)
        if (target := self._link_target(path)) is not None:
            member.type = tarfile.SYMTYPE
            member.linkname = target
            tar.addfile(member)
            return
        with path.open("rb") as file:
            first_line = file.readline(_FIRST_LINE_BYTES_MAX)
            file.seek(0)
            is_script = windows.IS_WINDOWS and first_line.startswith(b"#!")
            member.mode = 0o755 if self._is_executable(path, is_script=is_script) else 0o644
            # Linux would take the CR for a part of the interpreter's name.
            if path in self._with_added_crlf or (is_script and first_line.endswith(b"\r\n")):
                content = _with_lf(file.read())
                member.size = len(content)
                tar.addfile(member, io.BytesIO(content))
            else:
                member.size = path.stat().st_size
                tar.addfile(member, file)

    def _link_target(self, path: Path) -> str | None:
        if path.is_symlink():
            return path.readlink().as_posix()
        if not stat.S_ISLNK(self._modes.get(path, 0)):
            return None
        text = path.read_text("utf-8", "surrogateescape")
        return text if text and text.isprintable() else None  # else a real file has replaced it

    def _is_executable(self, path: Path, *, is_script: bool) -> bool:
        mode = self._modes.get(path, 0)
        if windows.IS_WINDOWS:  # where stat guesses the bit from the file's extension
            return bool(mode & stat.S_IXUSR) if mode else is_script
        return bool((mode | path.stat().st_mode) & stat.S_IXUSR)


def _with_lf(content: bytes) -> bytes:
    is_binary = b"\0" in content  # such as a zipapp, which also begins with #!
    return content if is_binary else content.replace(b"\r\n", b"\n")
