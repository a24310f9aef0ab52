"""Guesses whether a file has a secret, so that Cyme does not advise to ship it."""

from __future__ import annotations

import re
from itertools import islice
from pathlib import Path
from typing import Final

from cyme.base.text.urls import secrets_in
from cyme.cli.importing.services import text_of
from cyme.client.omissions import ENTRIES_MAX

_NAME: Final = re.compile(
    r"""
      .* \. (pem | key | p8 | p12 | pfx | ppk | jks | keystore | keytab | env)
    | id_ (rsa | dsa | ecdsa | ed25519)
    | \. (netrc | pgpass | htpasswd)
    | .* (secret | credentials | service.?account | private.?key) .*
    """,
    re.VERBOSE | re.IGNORECASE,
)
_SETTING: Final = r"""
    (password | passwd | secret | token | (api | secret | access | private) [-_]? key)
    ["']? [ ]* [=:] [ ]*
"""
#: A value that begins with ``$``, ``{`` or ``%`` refers to a variable.
_QUOTED: Final = re.compile(_SETTING + r"""["'] [^\s"'${%]""", re.VERBOSE | re.IGNORECASE)
_UNQUOTED: Final = re.compile(_SETTING + r"\w [^\s(\[]* (\s | $)", re.VERBOSE | re.IGNORECASE)
#: These have words such as "Password:" for people to read.
_PROSE: Final = frozenset({".mo", ".po", ".html"})


def has_secret(path: Path) -> bool:
    """Return whether a file, or any file in a directory, seems to have a secret."""
    paths = islice(path.rglob("*"), ENTRIES_MAX) if path.is_dir() else [path]
    return any(_is_secret(each) for each in paths if each.suffix not in _PROSE)


def _is_secret(file: Path) -> bool:
    if _NAME.fullmatch(file.name):
        return True
    text = text_of(file)
    if "PRIVATE KEY-----" in text or secrets_in(text):
        return True
    if file.suffix == ".lock":  # it may have a package such as tiktoken
        return False
    if _QUOTED.search(text):
        return True
    # In Python, a value without quotes is a name.
    return file.suffix != ".py" and _UNQUOTED.search(text) is not None
