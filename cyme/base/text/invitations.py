"""Invitations: the tokens of ``cyme-branch join`` and ``cyme login``.

An invitation has all that a stranger needs: where a branch is, how to recognize it, and a secret
that admits the stranger. Its text is a prefix and the URL-safe base64 of these parts::

    fingerprint (32 bytes) | secret " " address " " address ... | CRC-32 of the prefix and the rest

The checksum detects a cut or mistyped token before any connection. It protects nothing.
"""

from __future__ import annotations

import base64
import re
import zlib
from enum import StrEnum

from msgspec import Struct

from cyme.values import repr_without

#: A longer text is refused unread.
INVITATION_CHARS_MAX = 4096

_FINGERPRINT_BYTES = 32
_CHECKSUM_BYTES = 4
_TOKEN = re.compile(r"cyme_(join|login)_(.*)")
#: What a chat or a terminal may put around a token or into it.
_DECORATION = re.compile(r"[\s'\"`\u200b\ufeff\u2018\u2019\u201c\u201d]")


class Guest(StrEnum):
    """Whom an invitation admits. The value is the word in its prefix."""

    MACHINE = "join"
    PERSON = "login"

    @property
    def command(self) -> str:
        return "cyme-branch join" if self is Guest.MACHINE else "cyme login"

    @property
    def inviting(self) -> str:
        """The command that creates such an invitation."""
        return "cyme invite --machine" if self is Guest.MACHINE else "cyme invite NAME"


class Invitation(Struct, frozen=True):
    guest: Guest
    addresses: tuple[str, ...]  # of the APIs of branches, as host:port
    fingerprint: str  # the SHA-256 of the authority's certificate, in hexadecimal
    secret: str

    __repr__ = repr_without("secret")

    @property
    def token(self) -> str:
        prefix = f"cyme_{self.guest}_"
        parts = bytes.fromhex(self.fingerprint) + " ".join((self.secret, *self.addresses)).encode()
        checksum = zlib.crc32(prefix.encode() + parts).to_bytes(_CHECKSUM_BYTES)
        return prefix + base64.urlsafe_b64encode(parts + checksum).decode().rstrip("=")

    @property
    def urls(self) -> tuple[str, ...]:
        return tuple(f"https://{address}" for address in self.addresses)


def is_invitation(text: str) -> bool:
    """Return whether a text is meant as an invitation, even if it is damaged."""
    return _TOKEN.search(text) is not None and "://" not in text


def invitation_in(text: str, guest: Guest) -> Invitation:
    """Read a token, alone or with the command before it.

    Raises ``ValueError`` with a message that does not repeat the text.
    """
    match = _TOKEN.search(_DECORATION.sub("", text[: INVITATION_CHARS_MAX + 1]))
    if match is None:
        raise ValueError(
            f"That is not a token for '{guest.command}', which begins with cyme_{guest}_. "
            f"'{guest.inviting}' prints one."
        )
    if (other := Guest(match[1])) is not guest:
        raise ValueError(f"That token is for '{other.command}', not for '{guest.command}'.")
    invitation = _decoded(guest, match[2])
    if invitation is None or invitation.token != match[0]:
        raise ValueError("The token is cut off or altered. Copy the whole line again.")
    return invitation


def _decoded(guest: Guest, encoded: str) -> Invitation | None:
    try:
        parts = base64.urlsafe_b64decode(encoded + "==")[:-_CHECKSUM_BYTES]
        secret, *addresses = parts[_FINGERPRINT_BYTES:].decode("ascii").split(" ")
    except ValueError:
        return None
    fingerprint = parts[:_FINGERPRINT_BYTES].hex()
    return Invitation(guest, tuple(addresses), fingerprint, secret) if addresses else None
