"""The changes of ``cyme-branch token``, as they wait in a branch's token file.

That command needs neither a running branch nor a token, and only the branch writes the list.
"""

from __future__ import annotations

from collections.abc import Iterable

import msgspec

from cyme.watching.tokens.rules import TokenName


def text_of(change: TokenName) -> str:
    return msgspec.json.encode(change).decode()


def changes_in(texts: Iterable[str]) -> list[TokenName]:
    """Return the changes, or raise ``msgspec.DecodeError``."""
    return [msgspec.json.decode(each, type=TokenName) for each in texts]
