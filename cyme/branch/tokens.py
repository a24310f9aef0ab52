"""The own tokens of a branch: that of ``admin.token``, and those from Cyme 0.4 and before.

A file has their hashes, names and roles, and the changes that wait for the cluster's list.

A token has 256 random bits, so its plain SHA-256 cannot be reversed. A table lookup of the hash is
safe against timing attacks, because an attacker cannot steer a hash towards a stored one. A slow
password hash would add no protection, and would delay every request.

The file is replaced as a whole, under a lock, so that a command may change it beside a running
branch. The branch reads it again when it has changed.
"""

from __future__ import annotations

import json
import logging
import os
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path

import msgspec
from msgspec import Struct

from cyme.errors import (
    Conflict,
    DirectoryUnusable,
    InvalidRequest,
    NotFound,
    StorageUnavailable,
    TooLarge,
)
from cyme.models.access import FIRST_ADMIN, Caller, Role, TokenInfo, digest_of
from cyme.models.names import check_name
from cyme.store.files import lock_file, replace_file
from cyme.store.token_secrets import new_secret
from cyme.values import replace
from cyme.watching.tokens.pending import changes_in

logger = logging.getLogger(__name__)

#: A change of the file is seen by a running branch within this time.
POLL_PERIOD_S = 0.5
LOCK_TIMEOUT_S = 5.0

_TOKEN_CHARS_MAX = 128
_FILE_BYTES_MAX = 1024 * 1024
_LOCK_POLL_S = 0.05
_FORMAT = 1

#: The inode, modification time and size of the file; None if there is no file.
_Look = tuple[int, int, int] | None
_NEVER_SEEN = (0, 0, 0)


class _Content(Struct, frozen=True):
    """The parsed content of the file."""

    tokens: Mapping[str, TokenInfo]  # by the token's SHA-256, in hexadecimal
    #: Whether the first administrator's token was ever created. A revoked one is not created again.
    had_admin: bool = False
    pending: tuple[str, ...] = ()


class TokenFile:
    """The tokens in one file, which need not exist.

    Every method that reads the file raises ``DirectoryUnusable`` if that fails. A method that
    changes it also raises ``StorageUnavailable``, and changes nothing, if the write fails.
    """

    def __init__(self, path: Path) -> None:
        self.path = path
        self._content = _Content({})
        self._known: _Look = _NEVER_SEEN  # the file that was read
        self._faulty: _Look = _NEVER_SEEN  # the file that could not be read
        self._next_poll_at = 0.0

    def authenticate(self, token: str) -> Caller | None:
        """Return the caller that a token belongs to, or None. This takes a few microseconds.

        If the file cannot be read, the tokens that were read earlier stay valid.
        """
        if time.monotonic() >= self._next_poll_at:
            self._look_again()
        if len(token) > _TOKEN_CHARS_MAX or not token.isascii():
            return None
        info = self._content.tokens.get(digest_of(token))
        return None if info is None else Caller(info.role, info.name)

    def list(self) -> list[TokenInfo]:
        """Return all tokens by name."""
        return sorted(self._read().tokens.values(), key=lambda info: info.name)

    def create(self, name: str, role: Role) -> str:
        """Return a new token of this branch alone; raise ``Conflict`` if the name is taken."""
        check_name("token", name)
        if role is not role.stored:
            raise InvalidRequest(f"The token {name!r} cannot have this role; choose another name.")
        token = new_secret(role)
        with self._locked():
            self._write(_with_token(self._read(), token, name, role))
        return token

    def pending(self) -> Sequence[str]:
        if time.monotonic() >= self._next_poll_at:
            self._look_again()
        return self._content.pending

    def add_pending(self, change_after: Callable[[Sequence[str]], str]) -> None:
        """Leave a change for the cluster's list. The function receives the earlier ones."""
        with self._locked():
            content = self._read()
            self._write(replace(content, pending=(*content.pending, change_after(content.pending))))

    def drop_pending(self, changes: Sequence[str]) -> None:
        with self._locked():
            content = self._read()
            rest = tuple(each for each in content.pending if each not in changes)
            self._write(replace(content, pending=rest))

    def revoke(self, name: str) -> None:
        """Revoke a token. Running branches notice that within ``POLL_PERIOD_S``."""
        with self._locked():
            content = self._read()
            kept = {key: info for key, info in content.tokens.items() if info.name != name}
            if len(kept) == len(content.tokens):
                raise NotFound.of("token", name, "To list the names: cyme token list")
            self._write(replace(content, tokens=kept))

    def ensure_admin(self, secret_path: Path) -> bool:
        """Create the first administrator's token in a file; return whether it was created.

        This happens once for each token file, so a revoked token does not come back. A token that
        the user has already named ``admin`` is left alone.
        """
        with self._locked():
            content = self._read()
            if content.had_admin or any(i.name == FIRST_ADMIN for i in content.tokens.values()):
                return False
            token = new_secret(Role.ADMIN)
            changed = _with_token(content, token, FIRST_ADMIN, Role.ADMIN)
            # Write the secret first: if the second write fails, the next start repeats both.
            _replace(secret_path, token + "\n")
            self._write(replace(changed, had_admin=True))
        return True

    def set_admin(self, token: str, secret_path: Path) -> None:
        """Make a given token the administrator's, in place of an earlier one."""
        with self._locked():
            content = self._read()
            _replace(secret_path, token + "\n")
            known = content.tokens.get(digest_of(token))
            if known is not None and (known.name, known.role) == (FIRST_ADMIN, Role.ADMIN):
                return
            others = {key: info for key, info in content.tokens.items() if info.name != FIRST_ADMIN}
            without = replace(content, tokens=others, had_admin=True)
            self._write(_with_token(without, token, FIRST_ADMIN, Role.ADMIN))

    def _look_again(self) -> None:
        """Read the file again if it has changed."""
        self._next_poll_at = time.monotonic() + POLL_PERIOD_S
        try:
            status = self.path.stat()
            look: _Look = (status.st_ino, status.st_mtime_ns, status.st_size)
        except OSError:
            look = None
        if look == self._known:
            return
        try:
            self._content = self._read()
        except DirectoryUnusable as exc:
            if look != self._faulty:
                logger.error(("%s The tokens that were read earlier stay valid."), exc)  # noqa: TRY400 - foreseen
            self._faulty = look
        else:
            self._known = look
            self._faulty = _NEVER_SEEN

    def _read(self) -> _Content:
        try:
            with self.path.open("rb") as source:
                return _parsed(source.read(_FILE_BYTES_MAX))
        except FileNotFoundError:
            return _Content({})
        except (
            OSError,
            ValueError,
            KeyError,
            TypeError,
            AttributeError,
            InvalidRequest,
            msgspec.DecodeError,
        ) as exc:
            raise DirectoryUnusable(
                f"The token file {self.path} cannot be read ({exc!r}). Restore it from a copy, or "
                "remove it and create new tokens: cyme-branch token create"
            ) from exc

    def _write(self, content: _Content) -> None:
        if len(text := _formatted(content)) > _FILE_BYTES_MAX:
            raise TooLarge(f"{self.path} is full. Start the branch, which applies its changes.")
        _replace(self.path, text)
        self._next_poll_at = 0.0

    @contextmanager
    def _locked(self) -> Iterator[None]:
        """Lock the file against changes by other commands and the branch."""
        lock_path = self.path.with_suffix(".lock")
        deadline = time.monotonic() + LOCK_TIMEOUT_S
        while True:
            try:
                descriptor = lock_file(lock_path)
                break
            except BlockingIOError as exc:
                if time.monotonic() > deadline:
                    raise StorageUnavailable(
                        f"Another command has locked {lock_path}; try again when it has ended."
                    ) from exc
                time.sleep(_LOCK_POLL_S)
            except OSError as exc:
                raise StorageUnavailable(f"{lock_path} cannot be written: {exc.strerror}.") from exc
        try:
            yield
        finally:
            os.close(descriptor)


def _with_token(content: _Content, token: str, name: str, role: Role) -> _Content:
    if any(other.name == name for other in content.tokens.values()):
        raise Conflict(
            f"There is a token named {name!r} already; choose another name, or revoke it "
            f"first: cyme-branch token revoke {name}"
        )
    made = TokenInfo(name, role, time.time())
    return replace(content, tokens={**content.tokens, digest_of(token): made})


def _parsed(data: bytes) -> _Content:
    """Parse the file. Invalid content raises a built-in error or ``InvalidRequest``."""
    stored = json.loads(data)
    if stored["format"] != _FORMAT:
        raise ValueError(f"it has format {stored['format']}, not {_FORMAT}")
    tokens = {
        str(entry["sha256"]): TokenInfo(
            check_name("token", entry["name"]),
            Role[entry["role"].upper()],
            float(entry["created_at"]),
        )
        for entry in stored["tokens"]
    }
    pending = tuple(stored.get("pending", ()))
    changes_in(pending)  # a damaged revocation must not pass unnoticed
    return _Content(tokens, bool(stored["had_admin"]), pending)


def _formatted(content: _Content) -> str:
    entries = [
        {
            "name": info.name,
            "role": info.role.label,
            "created_at": info.created_at,
            "sha256": digest,
        }
        for digest, info in content.tokens.items()
    ]
    stored = {"format": _FORMAT, "had_admin": content.had_admin, "tokens": entries}
    if content.pending:
        stored["pending"] = content.pending
    return json.dumps(stored, indent=2) + "\n"


def _replace(path: Path, text: str) -> None:
    try:
        replace_file(path, text)
    except OSError as exc:
        raise StorageUnavailable.of(
            exc, f"{path} cannot be written: {exc.strerror}. The file is unchanged."
        ) from exc
