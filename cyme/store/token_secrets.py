"""Generates the secrets of tokens, for a branch and for the cluster."""

from __future__ import annotations

import secrets

from cyme.models.access import Role

_CHANCE_BYTES = 32


def new_secret(role: Role) -> str:
    return f"cyme_{role.label[0]}_{secrets.token_urlsafe(_CHANCE_BYTES)}"
