"""Messages between branches as the frames of a ZeroMQ message, version 1.

::

    frame 0    CY1, the tag of the cluster (8 bytes), the kind of the message (1 byte)
    frame 1    MessagePack: the fields of the message, the sender first

A subscriber subscribes to the first eleven bytes. The sender tells which versions of the
protocol it speaks; branches whose versions do not overlap do not understand each other. Later
versions append fields and frames, which are not read here.

Any fault is a ``ProtocolError`` and nothing else. Whether what was said can be true (a leap of an
epoch or a clock) is for the node to judge, which knows what was said before.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from hashlib import blake2b
from typing import get_args

import msgpack

from cyme.cluster.codec.messages import MESSAGES, SENDER_ALONE, plain
from cyme.cluster.codec.rows import decoded
from cyme.cluster.protocol.messages import Directed, Message, Published
from cyme.errors import ProtocolError, TooLarge
from cyme.models.sync_items import Item

#: Bytes of all frames of a message at most; what the sockets are told as MAXMSGSIZE.
MESSAGE_BYTES_MAX = 1024 * 1024

#: Frames that are read, and frames that there may be.
FRAMES = 2
FRAMES_MAX = 8

MAGIC = b"CY1"
TAG_BYTES = 8

#: What branches take of a structure, whatever its version: arrays and maps within each other,
#: elements of one array or pairs of one map, and elements of all together.
DEPTH_MAX = 32
MEMBERS_MAX = 10_000
ELEMENTS_MAX = 100_000

#: An element counts as so many bytes at least, so that who fills a message by the sizes of its
#: items does not exceed ``ELEMENTS_MAX`` either.
ELEMENT_BYTES = 4


def cluster_tag(name: str) -> bytes:
    """Return 8 bytes that are a cluster's own among those of a network."""
    return blake2b(name.encode(), digest_size=TAG_BYTES, person=b"cyme-cluster").digest()


def pack(message: Message, *, cluster: bytes) -> list[bytes]:
    """Return a message as frames.

    Raises:
        TooLarge: It has more than ``MESSAGE_BYTES_MAX`` bytes, and nobody would take it.
    """
    frames = [MAGIC + cluster + _KINDS[type(message)], packed(message, plain)]
    size = sum(map(len, frames))
    if size > MESSAGE_BYTES_MAX:
        raise TooLarge(
            f"A message of {size} bytes cannot be sent to another branch; the limit is "
            f"{MESSAGE_BYTES_MAX}."
        )
    return frames


def unpack(frames: Sequence[bytes], *, cluster: bytes, published: bool) -> Message:
    """Return the message that frames stand for, one that was ``published`` or not.

    Raises:
        ProtocolError: It is not a message of this cluster and version, said in this way, with
            every field within its limits.
    """
    if not FRAMES <= len(frames) <= FRAMES_MAX:
        raise ProtocolError(f"There are {len(frames)} frames, not {FRAMES} to {FRAMES_MAX}.")
    size = sum(map(len, frames))
    if size > MESSAGE_BYTES_MAX:
        raise ProtocolError(f"The message has {size} bytes; the limit is {MESSAGE_BYTES_MAX}.")
    head = frames[0]
    if head[:-1] != MAGIC + cluster:
        raise ProtocolError(
            "The message is from another cluster, or uses another protocol version."
        )
    row = (_PUBLISHED if published else _DIRECTED).get(head[-1:])
    if row is None:
        raise ProtocolError("The kind of the message is unknown, or not allowed on this channel.")
    decoded(frames[1], SENDER_ALONE)  # another version may have other fields
    message: Message = decoded(frames[1], row.type)
    return message


def size_of(item: Item) -> int:
    """Return how many bytes of a message an item takes at most."""
    data = packed(item, plain)
    return max(len(data), ELEMENT_BYTES * count_elements(msgpack.unpackb(data)))


_CONTAINERS = (list, tuple, dict)

_KINDS = {row.cls: kind for kind, row in MESSAGES.items()}
_PUBLISHED = {kind: row for kind, row in MESSAGES.items() if row.cls in get_args(Published)}
_DIRECTED = {kind: row for kind, row in MESSAGES.items() if row.cls in get_args(Directed)}


def packed(value: object, default: Callable[[object], object] | None = None) -> bytes:
    """Return a value as bytes; ``default`` makes what MessagePack does not know into what it knows.

    Raises:
        TypeError: There is something in it that cannot be packed.
    """
    # A text from the world outside may hold half a character (an undecodable byte of a path);
    # the reader refuses it, and a question mark is better than a message that is lost.
    data: bytes = msgpack.packb(value, default=default, unicode_errors="replace", buf_size=4096)
    return data


def count_elements(value: object, depth: int = 0) -> int:
    """Return how many elements a value of plain types has, itself and those within it.

    Raises:
        TooLarge: No branch would take it.
    """
    if not isinstance(value, _CONTAINERS):
        return 1
    if depth == DEPTH_MAX or len(value) > MEMBERS_MAX:
        raise TooLarge("A list or map has too many items, or is nested too deeply.")
    members = value.values() if isinstance(value, dict) else value
    keys = len(value) if isinstance(value, dict) else 0
    count = 1 + keys + len(members)
    for member in members:
        if isinstance(member, _CONTAINERS):
            count += count_elements(member, depth + 1) - 1
    return count
