"""Generates and checks the secrets of tokens, for a branch and for the cluster."""

from __future__ import annotations

import re
import secrets

from cyme.errors import Fault, InvalidRequest
from cyme.models.access import TOKEN_PREFIX, Role

_CHANCE_BYTES = 32
_SECRET = re.compile(r"cyme_[vsoa]_[A-Za-z0-9_-]{43}", re.ASCII)
#: A random token has fewer distinct characters in less than one of a billion cases.
_DISTINCT_MIN = 14


def new_secret(role: Role) -> str:
    return f"{TOKEN_PREFIX}{role.label[0]}_{secrets.token_urlsafe(_CHANCE_BYTES)}"


def check_secret(secret: str, role: Role) -> None:
    """Check that a token has Cyme's format and looks random."""
    letter = secret[5:6]
    chance = secret[7:]
    if _SECRET.fullmatch(secret) is None or letter != role.label[0]:
        detail = f"is not a token of the role {role.label}; leave it out to generate one"
    elif len(set(chance)) < _DISTINCT_MIN:
        detail = "can be guessed; leave it out to generate a token"
    else:
        return
    raise InvalidRequest(f"The secret {detail}.", [Fault("secret", detail)])
