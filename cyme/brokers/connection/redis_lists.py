"""Reads the lists of Redis with few commands, and leaves large messages on the server."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import compress
from typing import Any, Final

import msgpack
from redis import ResponseError

#: Larger messages are not parsed, so their headers and the time of sending stay unknown.
MESSAGE_BYTES_MAX = 256 * 1024

#: Tasks wait for a limit in lists with this in their names.
OF_LIMITS: Final = "cyme.limit."

#: ``EXISTS`` rules out empty lists in groups of these sizes, one size after the other.
_GROUP_SIZES: Final = (1000, 20)

#: The last elements of a list; those that are too large are left empty.
READ_SCRIPT: Final = """
local found = redis.call('LRANGE', KEYS[1], -ARGV[1], -1)
for index, message in ipairs(found) do
    if #message > tonumber(ARGV[2]) then found[index] = '' end
end
return found
"""

#: The same for one element. Copying a large one takes long, so a list of large ones is not read.
OLDEST_SCRIPT: Final = f"""
local bytes = redis.pcall('MEMORY', 'USAGE', KEYS[1])
if type(bytes) == 'number' and bytes > ARGV[2] * redis.call('LLEN', KEYS[1]) then return {{''}} end
{READ_SCRIPT}"""

#: A range of a list as one string. redis-py takes longer to parse a message than to use it.
RANGE_SCRIPT: Final = "return cmsgpack.pack(redis.call('LRANGE', KEYS[1], ARGV[1], ARGV[2]))"


def elements(client: Any, key: str, first: int, last: int) -> list[bytes]:
    """Return what ``LRANGE`` returns."""
    try:
        return list(msgpack.unpackb(client.eval(RANGE_SCRIPT, 1, key, first, last), raw=True))
    except ResponseError:  # the server may refuse scripts
        return list(client.lrange(key, first, last))


def filled_lists(client: Any, keys: Sequence[str]) -> dict[str, Any]:
    """Return the length of each list that is not empty, or the error of reading it."""
    with client.pipeline(transaction=False) as asking:
        for size in _GROUP_SIZES:
            groups = [keys[at : at + size] for at in range(0, len(keys), size)]
            for group in groups:
                asking.exists(*group)
            # A refusal rules nothing out.
            replies = asking.execute(raise_on_error=False)
            keys = [key for group in compress(groups, replies) for key in group]
            if len(keys) <= _GROUP_SIZES[-1]:
                break
        for key in keys:
            asking.llen(key)
        lengths = asking.execute(raise_on_error=False)
    return {key: length for key, length in zip(keys, lengths, strict=True) if length}


def oldest_messages(client: Any, keys: Sequence[str]) -> dict[str, bytes]:
    """Return the oldest message of each Redis list that has any; it is empty if it is too large."""
    with client.pipeline(transaction=False) as asking:
        for key in keys:
            asking.eval(OLDEST_SCRIPT, 1, key, 1, MESSAGE_BYTES_MAX)
        replies = dict(zip(keys, asking.execute(raise_on_error=False), strict=True))
        # Without scripts, Redis can only send a message whole.
        refused = [key for key in keys if not isinstance(replies[key], list)]
        for key in refused:
            asking.lrange(key, -1, -1)
        replies |= zip(refused, asking.execute(raise_on_error=False), strict=True)
    return {
        key: messages[0] if len(messages[0]) <= MESSAGE_BYTES_MAX else b""
        for key, messages in replies.items()
        if messages and isinstance(messages, list)
    }
